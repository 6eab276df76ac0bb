/* SPDX-License-Identifier: BSD-3-Clause */
#include "loader/hdf5/reason_hdf5.h"

#include <hdf5.h>
#include <stdio.h>
#include <string.h>

#define NAME_ROOM 64

struct reason {
    char *text;
    size_t room;
};

/*
 * Supply a filter's name if it is empty. HDF5 stores no names for its own
 * filters, and forgets them where it was built without one.
 */
static void name_filter(H5Z_filter_t id, char name[NAME_ROOM])
{
    if (name[0] != '\0')
        return;
    if (id == H5Z_FILTER_DEFLATE)
        snprintf(name, NAME_ROOM, "gzip");
    else if (id == H5Z_FILTER_SZIP)
        snprintf(name, NAME_ROOM, "szip");
    else
        snprintf(name, NAME_ROOM, "number %d", (int)id);
}

static bool can_undo(H5Z_filter_t id)
{
    unsigned able = 0;

    return H5Zfilter_avail(id) > 0 && H5Zget_filter_info(id, &able) >= 0 &&
           (able & H5Z_FILTER_CONFIG_DECODE_ENABLED) != 0;
}

/*
 * Explain a missing filter.
 * @param reason  holds HDF5's own text, which is kept only if it says more.
 */
static void tell_filter(const struct reason *reason, const char *name)
{
    char own[REASON_ROOM];

    snprintf(own, sizeof(own), "%s", reason->text);
    if (strstr(own, "dlopen") != NULL)
        snprintf(reason->text, reason->room,
                 "the plugin of its filter %s does not load: %s", name, own);
    else
        snprintf(reason->text, reason->room,
                 "HDF5 lacks its filter %s here: name the directory of the "
                 "filter's plugin in HDF5_PLUGIN_PATH, or write the dataset "
                 "again without it",
                 name);
}

static void look_at_filters(hid_t set, const struct reason *reason)
{
    hid_t plan = H5Dget_create_plist(set);
    int count = plan >= 0 ? H5Pget_nfilters(plan) : 0;

    for (int i = 0; i < count; i++) {
        char name[NAME_ROOM] = "";
        unsigned flags, able;
        size_t values = 0;
        H5Z_filter_t id = H5Pget_filter2(plan, (unsigned)i, &flags, &values,
                                         NULL, sizeof(name), name, &able);

        if (id < 0 || can_undo(id))
            continue;
        name_filter(id, name);
        tell_filter(reason, name);
        break;
    }
    if (plan >= 0)
        H5Pclose(plan);
}

/* Format the innermost, most specific entry of the error stack; stop there. */
static herr_t take(unsigned n, const H5E_error2_t *error, void *context)
{
    const struct reason *reason = context;

    (void)n;
    snprintf(reason->text, reason->room, "HDF5: %s: %s", error->func_name,
             error->desc);
    return 1; /* no more of them */
}

void reason_hdf5(int64_t set, char *text, size_t room)
{
    struct reason reason = {text, room};

    snprintf(text, room, "HDF5 says no reason");
    H5Ewalk2(H5E_DEFAULT, H5E_WALK_UPWARD, take, &reason);
    if (set >= 0)
        look_at_filters(set, &reason);
}
