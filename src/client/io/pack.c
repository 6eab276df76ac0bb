/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The buffers of a session for packed pieces, and when to use them.
 *
 * The happy path: a part takes a buffer when it is opened and gives it back
 * when its answer was dealt with; the session keeps it for the next.
 *
 * Possible failure modes are: no memory, or all in use (NULL; see pack.h).
 */
#include "client/io/pack.h"

#include "base/mem.h"
#include "client/cli.h"
#include "client/io/mem.h"

/* Does it lie in memory as it will on the way? Then the server joins it with
 * its neighbours, packed or not. */
static bool is_dense(const struct run *run)
{
    return run->count > 1 && run->mem_stride == (int64_t)run->length;
}

bool io_pack_pays(const struct run *runs, size_t nruns)
{
    uint64_t npieces = 0, lengths = 0;

    for (size_t i = 0; i < nruns; i++) {
        uint64_t count = is_dense(&runs[i]) ? 1 : runs[i].count;

        npieces += count;
        lengths += count * runs[i].length;
    }
    return npieces >= IO_PACK_PIECES_MIN &&
           lengths / npieces <= IO_PACK_LENGTH_MAX;
}

static int pin(struct capstan_session *session, struct io_bounce *bounce)
{
    return net_mr_reg(session->net, bounce->memory, IO_BOUNCE_BYTES,
                      NET_MEM_HOST, NET_LOCAL, &bounce->reserve);
}

static void destroy(struct io_bounce *bounce)
{
    free(bounce->memory);
    free(bounce);
}

struct io_bounce *io_bounce_take(struct capstan_session *session)
{
    struct io_bounce *bounce = session->bounces;

    if (bounce != NULL) {
        session->bounces = bounce->next;
        return bounce;
    }
    if (session->nbounces == IO_BOUNCES_MAX)
        return NULL;
    bounce = mem_calloc(1, sizeof(*bounce));
    if (bounce == NULL)
        return NULL;
    bounce->memory = mem_pages(IO_BOUNCE_BYTES);
    if (bounce->memory == NULL ||
        (session->pins_memory && pin(session, bounce) != 0)) {
        destroy(bounce);
        return NULL;
    }
    session->nbounces++;
    return bounce;
}

/* Linux counts each registration against the limit, also of pinned pages. At the
 * limit, the reserve makes room. */
int io_bounce_open(struct capstan_session *session, struct io_bounce *bounce,
                   size_t len, unsigned access, struct net_remote *remote_out)
{
    while (bounce->mr == nullptr) {
        int rc = net_mr_reg(session->net, bounce->memory, len, NET_MEM_HOST,
                            access, &bounce->mr);

        if (rc != 0 && bounce->reserve == nullptr)
            return rc;
        if (rc != 0) {
            net_mr_dereg(session->net, bounce->reserve);
            bounce->reserve = nullptr;
        }
    }
    net_mr_remote(session->net, bounce->mr, remote_out);
    return 0;
}

void io_bounce_put(struct capstan_session *session, struct io_bounce *bounce)
{
    if (bounce == NULL)
        return;
    if (bounce->mr != nullptr)
        net_mr_dereg(session->net, bounce->mr);
    bounce->mr = nullptr;
    if (session->pins_memory && bounce->reserve == nullptr &&
        pin(session, bounce) != 0) {
        session->nbounces--;
        destroy(bounce);
        return;
    }
    bounce->next = session->bounces;
    session->bounces = bounce;
}

bool io_pack_pin(struct capstan_session *session, struct io_memory *memory,
                 uint64_t bytes, unsigned access)
{
    if (session->nbounces == 0)
        io_bounce_put(session, io_bounce_take(session));
    return io_memory_pin(session->net, memory, bytes, access);
}

/* Their registrations have gone with the net. */
void io_bounces_free(struct capstan_session *session)
{
    struct io_bounce *bounce;

    while ((bounce = session->bounces) != NULL) {
        session->bounces = bounce->next;
        destroy(bounce);
    }
}
