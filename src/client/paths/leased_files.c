/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A ring, which is searched from its newest entry. Leases end in that order too.
 */
#include "client/paths/leased_files.h"

#include "base/mem.h"

#include <string.h>

#define FILES 16u /* threads of one session open files side by side */

struct leased_files {
    unsigned newest;
    struct leased_file {
        struct cli_found found;
        uint64_t changes; /* the session's count */
        uint8_t bytes[CLI_AHEAD_MAX];
    } ring[FILES];
};

void leased_files_put(struct capstan_session *session,
                      const struct cli_found *found)
{
    struct leased_file *file;

    if (session->leased == NULL &&
        (session->leased = mem_calloc(1, sizeof(*session->leased))) == NULL)
        return;
    file = &session->leased->ring[++session->leased->newest % FILES];
    file->found = *found;
    file->found.data = memcpy(file->bytes, found->data, found->data_len);
    file->changes = session->changes;
}

const struct cli_found *leased_files_find(const struct capstan_session *session,
                                          uint64_t ino)
{
    const struct leased_files *files = session->leased;

    for (unsigned i = 0; files != NULL && i < FILES; i++) {
        const struct leased_file *file =
            &files->ring[(files->newest - i) % FILES];

        if (file->changes != session->changes ||
            session->left_ns >= file->found.open_ns)
            break;
        if (file->found.inode.ino == ino)
            return clock_now(session->clock) < file->found.open_ns
                       ? &file->found
                       : NULL;
    }
    return NULL;
}
