/* SPDX-License-Identifier: BSD-3-Clause */
#include "sim/trash_fixture.h"

#include "meta/names_key.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static bool collect(void *ctx, const struct capstan_trash_entry *entry)
{
    struct walked *walked = ctx;

    if (!walked->is_counting) {
        if (walked->count == WALKED_MAX)
            abort();
        walked->all[walked->count].entry = *entry;
        snprintf(walked->all[walked->count].path, sizeof(walked->all->path),
                 "%s", entry->new_path);
    }
    walked->failed += entry->rc != 0;
    return ++walked->count != walked->stop_after;
}

int trash_walk_into(struct capstan_session *session, const char *path,
                    struct walked *walked)
{
    walked->count = walked->failed = 0;
    walked->options.each = collect;
    walked->options.ctx = walked;
    return capstan_trash_walk(session, path, &walked->options);
}

static uint8_t byte_at(uint32_t number, size_t offset)
{
    return (uint8_t)((number >> offset % 4 * 8) + offset / 4 * 31);
}

int put_numbered(struct capstan_session *session, const char *path,
                 uint32_t number, size_t size)
{
    uint8_t *bytes = malloc(size + 1);
    struct capstan_file *file = NULL;
    size_t done;
    int rc = capstan_file_open(session, path,
                               CAPSTAN_OPEN_WRITE | CAPSTAN_OPEN_CREATE |
                                   CAPSTAN_OPEN_EXCL,
                               NULL, &file);

    if (bytes == NULL)
        abort();
    for (size_t i = 0; i < size; i++)
        bytes[i] = byte_at(number, i);
    if (rc == 0)
        rc = capstan_file_write(file, 0, bytes, size, &done);
    if (rc == 0)
        rc = capstan_file_sync(file);
    if (file != NULL)
        capstan_file_close(&file);
    free(bytes);
    return rc;
}

uint32_t number_of(struct capstan_session *session, const char *path,
                   size_t *size_out)
{
    static uint8_t bytes[1 << 20];
    struct capstan_file *file;
    uint32_t number = 0;
    size_t size = 0;

    if (capstan_file_open(session, path, CAPSTAN_OPEN_READ, NULL, &file) != 0)
        return 0;
    if (capstan_file_read(file, 0, bytes, sizeof(bytes), &size) == 0 &&
        size >= sizeof(number))
        number = bytes[0] | bytes[1] << 8 | bytes[2] << 16 |
                 (uint32_t)bytes[3] << 24;
    capstan_file_close(&file);
    for (size_t i = 0; i < size; i++)
        if (bytes[i] != byte_at(number, i))
            return 0;
    if (size_out != NULL)
        *size_out = size;
    return number;
}

int remove_tree(struct capstan_session *session, const char *path)
{
    struct capstan_dirent entry;
    struct capstan_dir *dir;
    char inner[256];
    int rc = capstan_unlink(session, path);

    if (rc != -EISDIR)
        return rc;
    rc = capstan_dir_open(session, path, &dir);
    if (rc != 0)
        return rc;
    while (rc == 0 && capstan_dir_read(dir, &entry) == 0) {
        snprintf(inner, sizeof(inner), "%.100s/%.100s", path, entry.name);
        rc = remove_tree(session, inner);
    }
    capstan_dir_close(&dir);
    return rc != 0 ? rc : capstan_rmdir(session, path);
}

static void say_problem(void *ctx, const struct capstan_problem *problem)
{
    printf("\nfsck: %s, inode %llx", problem->name,
           (unsigned long long)problem->ino);
}

struct capstan_check_counts check_cluster(struct sim_cluster *sim)
{
    const struct capstan_check_options options = {.is_repair = true,
                                                  .problem = say_problem};
    struct capstan_check_counts counts = {.problems = 1};

    if (capstan_check(sim->clients[0], &options, &counts) != 0)
        printf("\nfsck: %s", capstan_session_error(sim->clients[0]));
    return counts;
}

static bool count_left(void *ctx, const void *key, size_t key_len,
                       const void *value, size_t value_len)
{
    char text[NAMES_KEY_TEXT_MAX];

    if (strchr("NRBWXYZohxsg", *(const char *)key) == NULL)
        return true;
    names_key_text(key, key_len, text);
    printf("\nleft: %s", text);
    ++*(unsigned *)ctx;
    return true;
}

bool is_all_freed(struct sim_cluster *sim)
{
    struct capstan_check_counts counts = check_cluster(sim);
    uint64_t counted = sim_counter(sim, COUNTER_trash_files) +
                       sim_counter(sim, COUNTER_trash_bytes) +
                       sim_counter(sim, COUNTER_trash_oldest);
    unsigned left = 0;

    for (unsigned i = 0; i < sim->nservers; i++) {
        struct kv_config config = {.disk = sim->servers[i].names};
        struct kv *kv;

        srv_target_destroy(&sim->servers[i].target);
        sim->servers[i].restart_ns = UINT64_MAX;
        if (kv_open(&kv_mem, &config, &kv) != 0 || kv_begin(kv) != 0)
            abort();
        kv_each(kv, "", 0, "", 0, count_left, &left);
        kv_close(kv);
    }
    return counts.problems == 0 && counts.inodes == 1 && counted == 0 &&
           left == 0;
}
