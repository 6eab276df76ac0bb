/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Counts the requests and bytes of clients, and answers LOAD. There is a table
 * of users, one of their jobs and one of their hosts, so that a job on many
 * hosts, or a user with many jobs, still has one busy row.
 *
 * A hash chooses a set of rows, which follows the Space-Saving algorithm
 * (Metwally, Agrawal and El Abbadi, 2005): a new caller replaces the row with
 * the lowest score, and inherits that score but not the counts. So a caller
 * with more than 1/WAYS of its set's score keeps its row. Scores halve with
 * time, so that finished jobs make room, the oldest first.
 *
 * A row is u64 id, u64 age in ns, u32 user, u32 job, u64 operations, u64 bytes
 * read, u64 bytes written, u8 length and the host's name. The counts grow for as
 * long as the row keeps its id. Ordinary users get only their own rows.
 * LOAD_TIMED appends u64 nanoseconds that reads and writes took, and their u32
 * number; both wrap around.
 */
#include "rpc/internal.h"

#include "base/hash.h"
#include "base/job_id.h"
#include "base/mem.h"
#include "base/rng.h"
#include "proto/wire.h"

#define WAYS 16u /* rows of a set */
#define HALF_LIFE_NS (4 * NS_PER_SEC)

struct load_row {
    uint64_t score; /* recent load, in bytes; 0: the row is unused */
    uint64_t since_ns, operations, bytes_read, bytes_written;
    uint64_t took_ns;
    uint32_t ntimed, user, job;
};

struct rpc_load {
    uint64_t now_ns; /* of the last request */
    uint64_t keys[PROTO_LOAD_KINDS][PROTO_LOAD_ROWS];
    struct load_row rows[PROTO_LOAD_KINDS][PROTO_LOAD_ROWS];
    char hosts[PROTO_LOAD_ROWS][PROTO_HOST_MAX + 1];
};

int load_init(struct rpc *rpc)
{
    rpc->load = mem_calloc(1, sizeof(*rpc->load));
    return rpc->load != NULL ? 0 : -ENOMEM;
}

static void halve_scores(struct rpc_load *load, uint64_t now)
{
    uint64_t times = now / HALF_LIFE_NS - load->now_ns / HALF_LIFE_NS;

    load->now_ns = now;
    for (unsigned by = 0; times > 0 && by < PROTO_LOAD_KINDS; by++)
        for (unsigned i = 0; i < PROTO_LOAD_ROWS; i++) {
            uint64_t *score = &load->rows[by][i].score;

            *score = (times < 64 ? *score >> times : 0) | (*score != 0);
        }
}

static uint32_t user_of(const struct rpc_request *request)
{
    return request->caller ? request->caller->cred.uid : request->user;
}

static uint64_t host_of(struct rpc_session *session)
{
    if (session->host_hash == 0)
        session->host_hash = hash_name(0, session->host, strlen(session->host));
    return session->host_hash;
}

uint64_t rpc_request_host(const struct rpc_request *request)
{
    return host_of(request->session);
}

uint64_t rpc_request_tenant(const struct rpc_request *request)
{
    uint64_t host = request->job == 0 ? host_of(request->session) : 0;

    if (request->job == PROTO_JOB_UPKEEP)
        return RPC_TENANT_UPKEEP;
    return rng_mix(((uint64_t)user_of(request) << 32 | request->job) ^ host) |
           UINT64_C(1) << 63;
}

static struct load_row *row_of(const struct rpc_request *request, uint32_t user,
                               unsigned by)
{
    struct rpc_load *load = request->rpc->load;
    const struct rpc_session *session = request->session;
    uint32_t job = by == PROTO_LOAD_JOB && !job_id_is_launch(request->job)
                       ? request->job
                       : 0;
    uint64_t host = by == PROTO_LOAD_HOST ? host_of(request->session) : 0;
    uint64_t key = rng_mix(((uint64_t)user << 32 | job) ^ host) | 1;
    unsigned first = (key >> 32) % (PROTO_LOAD_ROWS / WAYS) * WAYS, at = first;
    struct load_row *rows = load->rows[by];

    for (unsigned i = first; i < first + WAYS; i++)
        if (load->keys[by][i] == key)
            return &rows[i];
    for (unsigned i = first; i < first + WAYS; i++)
        if (rows[i].score < rows[at].score ||
            (rows[i].score == rows[at].score &&
             rows[i].since_ns < rows[at].since_ns))
            at = i;
    load->keys[by][at] = key;
    rows[at] = (struct load_row){.score = rows[at].score,
                                 .since_ns = load->now_ns,
                                 .user = user,
                                 .job = job};
    if (by == PROTO_LOAD_HOST)
        memcpy(load->hosts[at], session->host, sizeof(load->hosts[at]));
    return &rows[at];
}

/* The replies of each group begin alike. */
static uint64_t bytes_read(unsigned op, const union proto_rep *rep)
{
    if (op == PROTO_OP_read || op == PROTO_OP_read_leased)
        return rep->read.bytes;
    if (op == PROTO_OP_gather || op == PROTO_OP_gather_unchecked)
        return rep->gather.bytes;
    if (op == PROTO_OP_lookup_open && rep->lookup_open.moved > 0)
        return rep->lookup_open.moved;
    if (op == PROTO_OP_lookup || op == PROTO_OP_lookup_leased ||
        op == PROTO_OP_getattr || op == PROTO_OP_lookup_open ||
        op == PROTO_OP_getattr_open)
        return rep->lookup.data.len;
    return 0;
}

void load_count(const struct rpc_request *request, const union proto_rep *rep,
                uint64_t now)
{
    struct rpc_session *session = request->session;
    unsigned op = request->opcode;
    uint32_t user = user_of(request);
    uint64_t took_ns = request->took_ns;
    uint64_t read = rep != NULL ? bytes_read(op, rep) : 0;
    uint64_t wrote = rep != NULL && op == PROTO_OP_write ? rep->write.bytes : 0;

    if ((session->is_server && request->caller == NULL) ||
        (proto_op_flags(op) & PROTO_FREE))
        return;
    halve_scores(request->rpc->load, now);
    for (unsigned by = 0; by < PROTO_LOAD_KINDS; by++) {
        struct load_row *row = row_of(request, user, by);

        row->operations++;
        row->took_ns += took_ns;
        row->ntimed += took_ns != 0;
        row->bytes_read += read;
        row->bytes_written += wrote;
        row->score += PROTO_LOAD_OP_BYTES + read + wrote;
    }
}

static void put_row(const struct rpc_request *request, unsigned by, unsigned i,
                    struct wire_out *out)
{
    const struct rpc *rpc = request->rpc;
    const struct load_row *row = &rpc->load->rows[by][i];
    const char *host = by == PROTO_LOAD_HOST ? rpc->load->hosts[i] : "";
    uint64_t place = rng_mix(rpc->load->keys[by][i] + rpc->config.target);

    wire_put_u64(out, place + row->since_ns);
    wire_put_u64(out, clock_now(rpc->config.clock) - row->since_ns);
    wire_put_u32(out, by == PROTO_LOAD_HOST ? 0 : row->user);
    wire_put_u32(out, row->job);
    wire_put_u64(out, row->operations);
    wire_put_u64(out, row->bytes_read);
    wire_put_u64(out, row->bytes_written);
    wire_put_u8(out, (uint8_t)strlen(host));
    wire_put_bytes(out, host, strlen(host));
    wire_put_u64(out, row->took_ns);
    wire_put_u32(out, row->ntimed);
}

void load_serve(struct rpc *rpc, struct rpc_request *request)
{
    const struct rpc_identity *caller = request->caller;
    unsigned by = request->body.load_timed.by;
    uint8_t page[PROTO_LOAD_MAX];
    struct wire_out out = {page, page + sizeof(page)};
    union proto_rep rep = {.load_timed.is_own = caller != NULL};

    for (unsigned i = 0; by < PROTO_LOAD_KINDS && i < PROTO_LOAD_ROWS; i++)
        if (rpc->load->rows[by][i].score != 0 &&
            (caller == NULL || rpc->load->rows[by][i].user == caller->cred.uid))
            put_row(request, by, i, &out);
    rep.load_timed.rows = (struct proto_bytes){page, (uint32_t)(out.at - page)};
    rpc_reply(request, by < PROTO_LOAD_KINDS ? 0 : -EINVAL, &rep, NULL);
}
