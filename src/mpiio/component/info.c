/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Takes hints from Open MPI, and reports the effective ones back.
 *
 * Open MPI answers MPI_File_get_info() from an info of its own at the file,
 * without asking us. So after whatever may have changed something (open, set
 * view, a collective) that info is filled anew. Open MPI 4 also keeps there
 * what the user said for each hint, and would rather show that: it is removed.
 *
 * MPI_File_set_info() reaches us as one call back for each hint. A value that
 * is no good is answered with NULL: Open MPI then forgets it.
 *
 * Possible failure modes are: Open MPI has no memory for a value: the reader of
 * the info sees an older one, or none.
 */
#include "component.h"

#include <string.h>

bool component_take_info(void *given, struct adio_hints *hints,
                         struct hint_warned *warned)
{
    opal_info_t *info = given;
    opal_info_entry_t *entry;

    if (info == NULL || hints == NULL)
        return info != NULL && !opal_list_is_empty(&info->super);
    OPAL_LIST_FOREACH(entry, &info->super, opal_info_entry_t)
    {
        hints_take(hints, COMPAT_STRING(entry->ie_key),
                   COMPAT_STRING(entry->ie_value), warned);
    }
    return !opal_list_is_empty(&info->super);
}

/* Reject a hint. Rank 0 logs why, as when a file is opened. */
static compat_info_text refuse(struct face_file *face, compat_info_text key,
                               compat_info_text value)
{
    struct adio_hints ignored = face->adio->hints;

    if (face->adio->rank == 0) {
        pthread_mutex_lock(&face_process.lock);
        hints_take(&ignored, key, value, &face_process.warned);
        pthread_mutex_unlock(&face_process.lock);
    }
    return NULL;
}

static compat_info_text hear(opal_infosubscriber_t *subscriber,
                             compat_info_text key, compat_info_text value)
{
    struct face_file *face = face_of((ompi_file_t *)subscriber);
    struct adio_error kept = {0};
    struct adio_hints tried;

    if (face == NULL || *value == '\0') /* subscribed with nothing to say */
        return NULL;
    pthread_mutex_lock(&face->lock);
    face_behind_drain(face, &kept);
    face->shown.is_valid = false; /* Open MPI changes its info too */
    tried = face->adio->hints;
    if (hints_set(&tried, key, value) == HINT_TAKEN)
        face->adio->hints = tried;
    else
        value = refuse(face, key, value);
    face_behind_check(face);
    pthread_mutex_unlock(&face->lock);
    return value;
}

/*
 * Subscribe to every hint, and then restore those that the ranks agreed on:
 * Open MPI replays the program's values during the subscription.
 */
void component_info_subscribe(ompi_file_t *fh)
{
    struct adio_file *adio = face_of(fh)->adio;
    struct adio_hints agreed = adio->hints;

    for (size_t i = 0; i < hints_count(); i++)
        opal_infosubscribe_subscribe(&fh->super, (compat_info_text)hints_key(i),
                                     "", hear);
    adio->hints = agreed;
}

/* Remove the copies that Open MPI has saved of the user's hints. */
static void forget_saved(opal_info_t *info)
{
    opal_info_entry_t *entry, *next;

    OPAL_THREAD_LOCK(info->i_lock);
    OPAL_LIST_FOREACH_SAFE(entry, next, &info->super, opal_info_entry_t)
    {
        if (strncmp(COMPAT_STRING(entry->ie_key), COMPAT_INFO_SAVED,
                    strlen(COMPAT_INFO_SAVED)) != 0)
            continue;
        opal_list_remove_item(&info->super, (opal_list_item_t *)entry);
        OBJ_RELEASE(entry);
    }
    OPAL_THREAD_UNLOCK(info->i_lock);
}

static void put(void *info, const char *key, const char *value)
{
    opal_info_set(info, key, value);
}

void component_info_refresh(ompi_file_t *fh)
{
    opal_info_t *info = fh->super.s_info;

    if (info == NULL)
        return;
    forget_saved(info);
    face_info_show(face_of(fh), put, info);
}
