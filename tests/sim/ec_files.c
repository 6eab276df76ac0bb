/* SPDX-License-Identifier: BSD-3-Clause */
#include "sim/ec_files.h"

#include "client/files/file.h"
#include "client/tier/tier.h"
#include "server/ec/ec.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define LIST_MAX 256

struct sim_cluster sim;

void ec_fail(const char *format, ...)
{
    va_list args;

    printf("seed %" PRIu64 " at %.6f s: ", sim.config.seed,
           (double)sim.clock.now_ns / NS_PER_SEC);
    va_start(args, format);
    vprintf(format, args);
    va_end(args);
    printf("\n");
    fflush(stdout);
    quick_exit(EC_FOUND);
}

void ec_must(struct capstan_session *session, int rc, const char *what)
{
    if (rc == EC_WRONG)
        ec_fail("%s: wrong bytes", what);
    if (rc != 0)
        ec_fail("%s: %d: %s", what, rc, capstan_session_error(session));
}

void ec_scribble(struct ec_file *file, struct rng *rng)
{
    for (size_t i = 0; i < file->size; i++)
        file->bytes[i] = (uint8_t)rng_next(rng) | 1;
}

static int write_once(struct capstan_session *session, struct ec_file *file)
{
    struct capstan_file *open = NULL;
    uint64_t ino = 0;
    size_t done;
    int rc = capstan_file_open(session, file->name,
                               CAPSTAN_OPEN_WRITE | CAPSTAN_OPEN_CREATE, NULL,
                               &open);

    if (rc == 0)
        rc = capstan_file_write(open, 0, file->bytes, file->size, &done);
    if (rc == 0)
        rc = capstan_file_sync(open);
    if (rc == 0)
        rc = capstan_resolve(session, file->name, 0, &ino);
    if (rc == 0 && ino != capstan_file_ino(open))
        rc = -ESTALE;
    capstan_file_close(&open);
    file->ino = rc == 0 ? ino : 0;
    return rc;
}

/* A loss of power gives these three codes. */
void ec_write(struct capstan_session *session, struct ec_file *file)
{
    int rc;

    do
        rc = write_once(session, file);
    while (rc == -EIO || rc == -ESTALE || rc == -ENOENT);
    ec_must(session, rc, file->name);
}

int ec_read(struct capstan_file *open, const struct ec_file *file,
            size_t offset, size_t len)
{
    size_t left = offset < file->size ? file->size - offset : 0, done = 0;
    uint8_t *found = malloc(len);
    int rc;

    memset(found, 0xee, len);
    rc = capstan_file_read(open, offset, found, len, &done);
    if (rc == 0 && (done != (len < left ? len : left) ||
                    memcmp(found, file->bytes + offset, done) != 0))
        rc = EC_WRONG;
    free(found);
    return rc;
}

struct sim_server *ec_server(uint16_t id)
{
    for (unsigned i = 0; i < sim.nservers; i++)
        if (sim.servers[i].id == id)
            return &sim.servers[i];
    ec_fail("there is no target %u", id);
}

struct capstan_ec_file ec_stat(const struct ec_file *file)
{
    struct capstan_session *session = sim.clients[EC_ROOT];
    struct capstan_ec_file stat;

    ec_must(session, capstan_ec_stat(session, file->ino, &stat), file->name);
    return stat;
}

struct capstan_ec_totals ec_totals(void)
{
    struct capstan_session *session = sim.clients[EC_ROOT];
    struct capstan_ec_totals all = {0}, one;

    for (uint16_t id = 1; id <= sim.config.ntargets; id++) {
        ec_must(session,
                capstan_ec_list(session, id, CAPSTAN_EC_NONE, &one, NULL, NULL),
                "list");
        all.files += one.files;
        all.bytes += one.bytes;
        all.slice_bytes += one.slice_bytes;
        all.queued += one.queued;
        all.failed += one.failed;
        all.degraded += one.degraded;
        all.lost += one.lost;
        all.leaving += one.leaving;
    }
    return all;
}

static uint64_t scrub_target(struct capstan_session *session, uint16_t id)
{
    struct capstan_scrub_bad bad[LIST_MAX];
    struct capstan_scrub scrub = {0};
    uint64_t found = 0;
    size_t n;

    while (!scrub.is_done) {
        ec_must(session,
                capstan_target_scrub(session, id, 1 << 26, &scrub, bad,
                                     LIST_MAX, &n),
                "scrub");
        found += n + capstan_scrub_mended(session);
    }
    return found;
}

uint64_t ec_scrub(void)
{
    struct capstan_session *session = sim.clients[EC_ROOT];
    uint64_t all = 0, found;

    cli_await_map(session);
    for (unsigned i = 0; i < sim.cluster->nslice_targets; i++)
        if (sim.cluster->slice_targets[i].slice_state == SLICE_ACTIVE)
            all += scrub_target(session, sim.cluster->slice_targets[i].id);
    for (uint16_t id = 1; id <= sim.config.ntargets; id++) {
        ec_must(session, capstan_ec_audit(session, id, &found), "audit");
        all += found;
    }
    return all;
}

/*
 * Checks.
 */

struct record {
    struct inode inode;
    struct ec_record ec;
};

static int take_record(void *ctx, const union proto_rep *rep)
{
    struct record *record = ctx;

    record->inode = rep->ec_get.inode;
    return ec_record_decode(rep->ec_get.record.data, rep->ec_get.record.len,
                            &record->ec);
}

static void check_slice(const struct ec_file *file,
                        const struct ec_slice *slice, const uint8_t *expected,
                        size_t length)
{
    const struct inode inode = {
        .ino = slice->object,
        .type = INODE_FILE,
        .layout = {EC_STRIPE_MAX, 1, 1, .targets = {slice->target}},
        .state = INODE_SEALED,
        .size = length};
    struct capstan_session *session = sim.clients[EC_ROOT];
    uint8_t *found = malloc(length);
    struct capstan_file *open;
    size_t done;

    ec_must(session, cli_open_found(session, file->name, &inode, &open),
            "slice");
    ec_must(session, capstan_file_read(open, 0, found, length, &done), "slice");
    if (done != length || memcmp(found, expected, length) != 0)
        ec_fail("%s: its slice on target %u is wrong", file->name,
                slice->target);
    capstan_file_close(&open);
    free(found);
}

static void check_slices(const struct ec_file *file,
                         const struct ec_layout *layout)
{
    struct erasure_stripe all = {.data_count = layout->data_count,
                                 .length = ec_slice_length(layout, file->size)};
    size_t k = layout->data_count, stripe = layout->stripe_size;
    uint8_t *bytes = calloc(ec_slice_count(layout), all.length);

    for (unsigned i = 0; i < ec_slice_count(layout); i++)
        all.slices[i] = bytes + i * all.length;
    for (size_t at = 0; at < file->size; at += stripe)
        memcpy(all.slices[at / stripe % k] + at / stripe / k * stripe,
               file->bytes + at,
               file->size - at < stripe ? file->size - at : stripe);
    erasure_encode(&all);
    for (unsigned i = 0; i < ec_slice_count(layout); i++) {
        check_slice(file, &layout->slices[i], all.slices[i], all.length);
        for (unsigned j = 0; j < i; j++)
            if (layout->slices[i].target == layout->slices[j].target)
                ec_fail("%s has two slices on one disk", file->name);
    }
    free(bytes);
}

void ec_check(const struct ec_file *file)
{
    struct capstan_session *session = sim.clients[EC_ROOT];
    struct record record;
    struct cli_call call = {.target = ino_target(file->ino),
                            .opcode = PROTO_OP_ec_get,
                            .req.ec_get = {file->ino},
                            .take = take_record,
                            .take_ctx = &record};
    struct cli_columns columns;
    struct capstan_file *open;

    ec_must(session, cli_call(session, &call, cli_deadline(session)),
            file->name);
    ec_must(session, cli_open_found(session, file->name, &record.inode, &open),
            "open");
    ec_must(session, ec_read(open, file, 0, EC_FILE_MAX), "read");
    capstan_file_close(&open);
    if (!inode_is_coded(&record.inode))
        return;
    check_slices(file, &record.ec.layout);
    ec_must(session,
            cli_mark(session, &record.inode, PROTO_MARK_NOTHING,
                     CLI_ALL_COLUMNS, &columns),
            "columns");
    if (columns.size > 0)
        ec_fail("%s is coded, and its columns hold bytes", file->name);
}

unsigned ec_count_objects(uint16_t id)
{
    struct capstan_session *session = sim.clients[EC_ROOT];
    struct cli_call call = {.target = id, .opcode = PROTO_OP_obj_state};
    uint64_t objects[LIST_MAX];
    unsigned count = 0, n;

    for (unsigned shard = 0; shard < OBJ_SHARDS; shard++) {
        ec_must(session,
                obj_list(ec_server(id)->target->objects, shard, false, 0,
                         objects, LIST_MAX, &n),
                "objects");
        for (unsigned i = 0; i < n; i++) {
            call.req.obj_state = (struct proto_req_obj_state){
                .ino = objects[i], .mark = PROTO_MARK_NOTHING};
            ec_must(session, cli_call(session, &call, cli_deadline(session)),
                    "object");
            count += call.rep.obj_state.size > 0;
        }
    }
    return count;
}
