/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A ring, which is searched from its newest entry. Leases end in that order too.
 */
#include "client/paths/leased_files.h"

#include "base/crc32c.h"
#include "base/mem.h"
#include "base/number.h"
#include "proto/wire.h"

#include <string.h>

#define FILES 16u /* threads of one session open files side by side */
#define OFFERS 4u /* tiny and large files may come between */

struct leased_files {
    unsigned newest;
    struct leased_file {
        struct cli_found found; /* first */
        uint64_t worth;   /* of its reads: their bytes, and further requests */
        unsigned nbeyond; /* reads that went beyond the first bytes */
        uint64_t changes; /* the session's count */
        uint8_t bytes[CLI_AHEAD_MAX];
    } ring[FILES];
    unsigned noffers; /* opens that may yet ask for a whole file */
    uint8_t whole[PROTO_OPEN_BYTES_MAX];
};

void leased_files_note_read(struct capstan_session *session,
                            const struct cli_found *found, uint64_t offset,
                            uint64_t length)
{
    struct leased_files *files = session->leased;
    struct leased_file *file =
        &files->ring[(const struct leased_file *)found - files->ring];
    uint64_t size = leased_size(found), end = least(offset + length, size);

    if (size > PROTO_OPEN_BYTES_MAX || offset >= end)
        return;
    file->worth += end - offset;
    if (end <= CLI_AHEAD_MAX)
        return;
    if (file->nbeyond++ > 0)
        file->worth += CLI_REQUEST_BYTES;
    if (file->worth >= (offset <= CLI_AHEAD_MAX ? CLI_AHEAD_MAX : size / 2))
        files->noffers = net_caps(session->net)->pins_memory ? 0 : OFFERS;
}

struct net_mr *leased_files_offer(struct capstan_session *session,
                                  struct proto_req_lookup_open *req)
{
    struct leased_files *files = session->leased;
    struct net_remote remote;
    struct net_mr *mr;

    req->key = req->addr = req->span = 0;
    if (files == NULL || files->noffers == 0 ||
        net_mr_reg(session->net, files->whole, sizeof(files->whole),
                   NET_MEM_HOST, NET_REMOTE_WRITE, &mr) != 0)
        return NULL;
    files->noffers--;
    for (unsigned i = 0; i < FILES; i++)
        if (files->ring[i].found.data == files->whole)
            files->ring[i].found.data_len = 0;
    net_mr_remote(session->net, mr, &remote);
    req->key = remote.key;
    req->addr = remote.addr;
    req->span = sizeof(files->whole);
    return mr;
}

static bool fits_sums(const uint8_t *whole, const struct cli_found *found)
{
    struct wire_in in = {found->data,
                         (const uint8_t *)found->data + found->data_len};
    uint32_t sum;

    if (found->moved > PROTO_OPEN_BYTES_MAX)
        return false;
    for (uint32_t at = 0; at < found->moved; at += PROTO_FRAGMENT)
        if (!wire_get_u32(&in, &sum) ||
            sum != crc32c_ahead(0, whole + at,
                                least(PROTO_FRAGMENT, found->moved - at)))
            return false;
    return true;
}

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
    file->worth = file->nbeyond = 0;
    if (found->moved == 0)
        return;
    session->leased->noffers = 0;
    file->found.data = session->leased->whole;
    file->found.data_len =
        fits_sums(session->leased->whole, found) ? found->moved : 0;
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
