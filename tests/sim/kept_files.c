/* SPDX-License-Identifier: BSD-3-Clause */
#include "sim/kept_files.h"

#include "base/crc32c.h"
#include "client/session/call.h"

#include <capstan/batch.h>
#include <capstan/inode.h>
#include <capstan/trash.h>

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

struct kept_file kept[KEPT_FILES];

static struct rng *rng;
static uint64_t directory;
static unsigned nnames;
static bool is_ending, is_told;

static struct capstan_session *owner(void)
{
    return sim.clients[KEPT_OWNER];
}

static void worker(struct capstan_session *session)
{
    struct capstan_ec_worker *self;

    ec_must(session, capstan_ec_worker_create(session, NULL, &self), "worker");
    while (!is_ending) {
        int rc = capstan_ec_work(self, &(struct capstan_ec_work){0});

        if (is_told && rc != 0 && rc != -EAGAIN)
            printf("worker: %s\n", capstan_session_error(session));
        if (rc != 0)
            sim_run(&sim, NS_PER_SEC);
    }
    capstan_ec_worker_destroy(&self);
}

static void mover(struct capstan_session *session)
{
    const struct capstan_claim claim = {"sim", 2000, UINT64_MAX};
    struct capstan_fetch_info info;
    struct capstan_fetch *fetch;

    while (!is_ending) {
        const struct ec_file *source;
        int rc = capstan_fetch_claim(session, &claim, &fetch, &info);

        if (rc != 0) {
            sim_run(&sim, 100 * NS_PER_MS);
            continue;
        }
        source = &kept[atoi(info.origin.key)].archived;
        rc = capstan_fetch_write(fetch, source->bytes, source->size);
        if (capstan_fetch_end(&fetch, rc != 0 ? "" : NULL) != 0 && is_told)
            printf("mover: %s\n", capstan_session_error(session));
    }
}

/* A file has up to six stripes, and one in four ends with a stripe. */
static void make_file(struct kept_file *file)
{
    size_t stripe = sim.config.stripe_size;

    *file = (struct kept_file){0};
    snprintf(file->file.name, sizeof(file->file.name), "/d/f%u", nnames++);
    file->file.size =
        stripe * rng_below(rng, 6) +
        (rng_chance(rng, 25) ? stripe : 1 + rng_below(rng, stripe));
    ec_scribble(&file->file, rng);
    ec_write(owner(), &file->file);
}

void kept_start(struct rng *random, bool is_verbose)
{
    rng = random;
    is_told = is_verbose;
    is_ending = false;
    nnames = 0;
    ec_must(owner(), capstan_mkdir(owner(), "/d", 0755), "mkdir");
    ec_must(owner(), capstan_resolve(owner(), "/d", 0, &directory), "/d");
    for (unsigned i = 0; i < KEPT_FILES; i++)
        make_file(&kept[i]);
    program_start(&sim, KEPT_WORKER, worker);
    program_start(&sim, KEPT_MOVER, mover);
}

void kept_stop(void)
{
    is_ending = true;
    program_join(KEPT_WORKER);
    program_join(KEPT_MOVER);
}

/*
 * Names.
 */

static bool see_entry(void *ctx, const struct capstan_trash_entry *entry)
{
    ec_must(owner(), entry->rc, "an entry of the trash");
    return true;
}

static void walk_trash(const char *path, enum capstan_trash_action action)
{
    const struct capstan_trash_options options = {.action = action,
                                                  .each = see_entry};

    ec_must(owner(), capstan_trash_walk(owner(), path, &options), "trash");
}

void kept_remove(struct kept_file *file, bool is_for_good)
{
    ec_must(owner(), capstan_unlink(owner(), file->file.name), "unlink");
    file->is_trashed = true;
    if (is_for_good)
        walk_trash(file->file.name, CAPSTAN_TRASH_PURGE);
}

void kept_undelete(struct kept_file *file)
{
    walk_trash(file->file.name, CAPSTAN_TRASH_RESTORE);
    file->is_trashed = false;
}

void kept_empty(const char *path)
{
    struct capstan_dirent found;
    struct capstan_dir *dir;
    uint64_t ino;

    ec_must(owner(), capstan_resolve(owner(), path, 0, &ino), path);
    ec_must(owner(), capstan_inode_dir_open(owner(), ino, &dir), path);
    while (capstan_dir_read(dir, &found) == 0)
        ec_must(owner(), capstan_unlink_at(owner(), ino, found.name),
                found.name);
    capstan_dir_close(&dir);
    walk_trash(path, CAPSTAN_TRASH_PURGE);
}

void kept_replace(struct kept_file *file)
{
    kept_remove(file, true);
    make_file(file);
}

/*
 * Reading.
 */

int kept_read_path(const char *path, struct ec_file *found)
{
    struct capstan_file *open = NULL;
    struct capstan_stat stat;
    int rc = capstan_stat(owner(), path, &stat);

    if (rc == 0)
        rc = capstan_file_open(owner(), path, CAPSTAN_OPEN_READ, NULL, &open);
    if (rc == 0)
        rc =
            capstan_file_read(open, 0, found->bytes, EC_FILE_MAX, &found->size);
    capstan_file_close(&open);
    if (rc == 0 && stat.size != found->size)
        ec_fail("%s has another size than was read", path);
    return rc;
}

int kept_read(const struct kept_file *file)
{
    static struct ec_file found;
    int rc = kept_read_path(file->file.name, &found);

    if (rc == 0 && !file->may_show_hole &&
        (found.size != file->file.size ||
         memcmp(found.bytes, file->file.bytes, found.size) != 0))
        ec_must(owner(), EC_WRONG, file->file.name);
    return rc;
}

struct inode kept_inode(const struct kept_file *file)
{
    struct cli_call call = {.opcode = PROTO_OP_ec_get,
                            .req.ec_get = {file->file.ino}};
    struct capstan_session *session = sim.clients[EC_ROOT];

    ec_must(session, cli_ask_home(session, file->file.ino, &call, "inode"),
            file->file.name);
    return call.rep.ec_get.inode;
}

/*
 * Changes.
 */

void kept_overwrite(struct kept_file *file)
{
    struct inode inode = kept_inode(file);
    size_t offset = rng_below(rng, file->file.size), done;
    struct capstan_file *open;

    if (inode_is_sealed(&inode) || file->archived.size > 0)
        return;
    if (is_told)
        printf("overwrite %s at %zu\n", file->file.name, offset);
    file->file.bytes[offset] += 2; /* it stays odd */
    ec_must(owner(),
            capstan_file_open(owner(), file->file.name, CAPSTAN_OPEN_WRITE,
                              NULL, &open),
            "open");
    ec_must(
        owner(),
        capstan_file_write(open, offset, &file->file.bytes[offset], 1, &done),
        "write");
    ec_must(owner(), capstan_file_sync(open), "sync");
    ec_must(owner(), capstan_file_close(&open), "close");
}

static int seal(struct kept_file *file)
{
    return capstan_seal(owner(), file->file.ino);
}

/* A clone onto the file's own name seals it, and then finds the name taken. */
static int seal_in_batch(struct kept_file *file)
{
    struct capstan_batch_file one = {.dir = directory,
                                     .name = basename(file->file.name),
                                     .stat.ino = file->file.ino};
    int rc = capstan_batch_clone(owner(), &one, 1);

    return rc != 0 || one.rc == -EEXIST ? rc : seal(file);
}

static int encode(struct kept_file *file)
{
    int rc = capstan_ec_encode(owner(), file->file.ino);

    file->is_ordered |= rc == 0;
    return rc == -EINVAL ? 0 : rc; /* it is absent */
}

static int decode(struct kept_file *file)
{
    file->is_ordered = false;
    return capstan_ec_decode(owner(), file->file.ino);
}

static int archive(struct kept_file *file)
{
    struct capstan_origin origin = {
        .repository = "sim", .has_crc = true, .is_archive = true};
    static struct ec_file found;
    int rc = seal(file);

    if (rc == 0)
        rc = kept_read_path(file->file.name, &found);
    if (rc != 0)
        return rc;
    file->archived = found;
    origin.crc = crc32c(0, found.bytes, found.size);
    snprintf(origin.key, sizeof(origin.key), "%d", (int)(file - kept));
    return capstan_origin_set(owner(), file->file.ino, &origin);
}

static int release(struct kept_file *file)
{
    int rc = file->archived.size == 0 ? archive(file) : 0;

    if (rc == 0)
        rc = capstan_release(owner(), file->file.ino, CAPSTAN_RELEASE_FORCE);
    file->is_ordered &= rc != 0;
    return rc == -EINVAL ? archive(file) : rc; /* a restore took the origin */
}

static int read_file(struct kept_file *file)
{
    return kept_read(file);
}

static struct step {
    const char *name;
    int (*run)(struct kept_file *file);
    unsigned weight;
    unsigned long ndone, nrefused, nfailed;
} steps[] = {
    {"encode", encode, .weight = 30},      {"release", release, .weight = 20},
    {"read", read_file, .weight = 15},     {"decode", decode, .weight = 15},
    {"archive", archive, .weight = 10},    {"seal", seal, .weight = 5},
    {"clone", seal_in_batch, .weight = 5},
};

void kept_change(struct kept_file *file, bool may_wait)
{
    struct step *step = steps;
    int rc;

    for (uint64_t lot = rng_below(rng, 100); lot >= step->weight; step++)
        lot -= step->weight;
    rc = step->run(file);
    if (is_told)
        printf("%s %s: %s\n", step->name, file->file.name,
               rc != 0 ? capstan_session_error(owner()) : "done");
    if (rc == -EHOSTDOWN && may_wait)
        step->nrefused++;
    else if ((capstan_errno(rc) == EIO || rc == -ENODATA) && file->may_fail)
        step->nfailed++;
    else
        ec_must(owner(), rc, step->name);
    step->ndone += rc == 0;
}

void kept_report(void)
{
    for (size_t i = 0; i < sizeof(steps) / sizeof(*steps); i++)
        printf("%-8s %5lu done, %4lu refused for a copy, %4lu failed for a "
               "loss\n",
               steps[i].name, steps[i].ndone, steps[i].nrefused,
               steps[i].nfailed);
}
