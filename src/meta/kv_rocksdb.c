/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The key-value store in RocksDB.
 *
 * The happy path: a transaction is a write batch. A small cache (kv_cache.h) shows
 * recent pairs as the transaction sees them. The batch is indexed only for a read or
 * an iteration that could otherwise miss one of its writes. A commit is one write of
 * the batch: into the write-ahead log always (it survives kill -9), synced when
 * asked. kv_sync() syncs the log for all commits before it.
 *
 * Possible failure modes are:
 *
 * - Another process, or this one, has the database open: -EBUSY. The directory
 *   is locked before it is looked at: tables vanish while another one works.
 *
 * - A commit fails (full disk, EIO). RocksDB refuses every later write then,
 *   so the database is closed and opened anew at the next kv_begin(). While
 *   that fails it is open for reading (kv_commit() gives the cause), or not at
 *   all (kv_begin() does). What was committed is in the log and comes back. A
 *   commit whose sync failed may come back too: the device had it, but never
 *   said so.
 *
 * - A block fails its checksum: -EIO for the call that met it.
 *
 * - In a hurry: a block is not in memory, many deleted keys are in the way, RocksDB
 *   wants writers to wait, or the database has to be opened anew: -EAGAIN. Nothing
 *   was read or written, and nothing is closed.
 *
 * - The log is damaged, or files are gone: RocksDB takes what comes before the
 *   damage and drops the rest without a word, as it must when a loss of power
 *   has torn the end. So the store is first opened for reading, which changes
 *   nothing, and must hold what its mark says (kv_mark.h): else it stays closed
 *   with -EIO, as it was found.
 *
 * RocksDB's text of an error is logged, once, where it is mapped to a code. Its
 * own log, the file LOG, holds the options and nothing else: where RocksDB is
 * built with assertions, as Debian's is, a write to LOG that failed on a full
 * device makes the next one abort the process (writable_file_writer.h). For
 * the same reason a database is not opened anew before the device has room.
 */
#include "meta/kv.h"

#include "base/clock.h"
#include "base/log.h"
#include "base/mem.h"
#include "meta/kv_cache.h"
#include "meta/kv_mark.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <rocksdb/c.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#define WRITE_BUFFER_BYTES ((size_t)8 << 20)
#define WRITE_BUFFER_SMALL ((size_t)1 << 20) /* beside the smallest cache */
#define WRITE_BUFFERS 2
#define CACHE_BYTES ((size_t)16 << 20)
#define LOG_TOTAL_BYTES ((uint64_t)32 << 20) /* write-ahead log files */
#define REOPEN_BYTES ((uint64_t)16 << 20)    /* free, to open anew */
#define REOPEN_NS NS_PER_SEC /* between two attempts at that */
#define OPEN_FILES 128
#define BACKGROUND_JOBS 2
#define BLOOM_BITS 10
#define BUFFER_BLOOM_SHARE 0.02 /* of a write buffer: most lookups are misses */
#define INFO_LEVEL_HEADER 5 /* rocksdb::InfoLogLevel::HEADER_LEVEL */
#define MEMORY_TIER 1       /* rocksdb::ReadTier::kBlockCacheTier */
#define HURRIED_SKIPS_MAX 1024 /* deleted keys that an iteration steps over */
#define INCOMPLETE "Result incomplete" /* it would have had to wait */

struct kv_rocks {
    struct kv kv; /* first */
    char *directory;
    int lock_fd; /* the directory's, or -1 */
    rocksdb_options_t *options;
    rocksdb_readoptions_t *reads;
    rocksdb_writeoptions_t *writes;
    rocksdb_t *db;     /* NULL: a commit failed, to be opened anew */
    int refusal;       /* not 0: db is open for reading only, and why */
    uint64_t retry_ns; /* not to be opened anew before */
    /* The owner holds the first to change db and refusal, and a sync holds it
     * throughout. The second guards the mark. */
    pthread_mutex_t sync_lock, mark_lock;
    atomic_bool has_sync_failed; /* the owner is to open the database anew */
    struct kv_mark mark;
    rocksdb_writebatch_wi_t *indexed; /* the transaction's earlier writes; mostly none */
    rocksdb_writebatch_t *batch;      /* its later writes */
    uint64_t kinds;       /* a bit for the first byte of each written key, modulo 64 */
    uint64_t transaction; /* its number */
    bool is_begun;
    struct kv_cache cache;
};

static struct kv_rocks *rocks_of(struct kv *kv)
{
    assert(kv->driver == &kv_rocksdb);
    return (struct kv_rocks *)kv;
}

/* Map RocksDB's text to a code, log it and free it. NULL: no error. */
static int take_error(const struct kv_rocks *rocks, const char *what,
                      char *text)
{
    int code = -EIO;

    if (text == NULL)
        return 0;
    if (strstr(text, "No space left") != NULL)
        code = -ENOSPC;
    else if (strstr(text, "LOCK") != NULL || strstr(text, "lock hold") != NULL)
        code = -EBUSY;
    log_error("names in %s: %s failed: %s", rocks->directory, what, text);
    rocksdb_free(text);
    return code;
}

/* Was it only that the device would have had to be waited for? Frees the text
 * then. */
static bool has_missed(struct kv_rocks *rocks, char *text)
{
    if (!rocks->kv.is_hurried || text == NULL ||
        strncmp(text, INCOMPLETE, strlen(INCOMPLETE)) != 0)
        return false;
    rocksdb_free(text);
    kv_miss(&rocks->kv);
    return true;
}

/*
 * Open and close.
 */

/* Set options for which the C API has no function. */
static void set_by_name(rocksdb_options_t *options, const char *text)
{
    char *error = NULL;

    rocksdb_get_options_from_string(options, text, options, &error);
    assert(error == NULL);
}

/*
 * After a failed write we close and open anew. RocksDB's own recovery would at
 * the same time flush into the full device, and may leave a manifest that names
 * a table it has removed.
 */
static void set_no_resume(rocksdb_options_t *options)
{
    set_by_name(options,
                "max_bgerror_resume_count=0;avoid_flush_during_shutdown=true");
}

/*
 * Write only what RocksDB 7.0 reads, so that a target can move to a host with
 * an older library. The defaults change: tables have format 6 from 9.0 on and
 * format 7 from 10.11 on, and 11.5 compresses with LZ4, which a build may lack.
 */
static void pin_formats(rocksdb_options_t *options)
{
    rocksdb_options_set_compression(options, rocksdb_snappy_compression);
    set_by_name(options,
                "block_based_table_factory={format_version=5;checksum=kXXH3}");
}

static void set_table_options(rocksdb_options_t *options, size_t cache_bytes)
{
    rocksdb_block_based_table_options_t *table =
        rocksdb_block_based_options_create();
    rocksdb_cache_t *cache =
        rocksdb_cache_create_lru(cache_bytes != 0 ? cache_bytes : CACHE_BYTES);

    rocksdb_block_based_options_set_block_cache(table, cache);
    rocksdb_block_based_options_set_filter_policy(
        table, rocksdb_filterpolicy_create_bloom_full(BLOOM_BITS));
    rocksdb_options_set_block_based_table_factory(options, table);
    rocksdb_block_based_options_destroy(table);
    rocksdb_cache_destroy(cache); /* the options hold it */
}

/* Begin an insertion into the write buffer at the last one with the same first
 * five bytes: a kind of key, and the upper half of a directory, inode or client.
 * A hint takes hundreds of bytes, which is too much for each inode. */
static void set_insert_hints(rocksdb_options_t *options)
{
    set_by_name(options, "memtable_insert_with_hint_prefix_extractor="
                         "rocksdb.CappedPrefix.5");
}

/* A write buffer keeps removed names too, so any work fills it sooner or later. */
static size_t write_buffer_bytes(size_t cache_bytes)
{
    return cache_bytes != 0 && cache_bytes <= CACHE_BYTES ? WRITE_BUFFER_SMALL
                                                          : WRITE_BUFFER_BYTES;
}

static rocksdb_options_t *make_options(size_t cache_bytes)
{
    rocksdb_options_t *options = rocksdb_options_create();

    rocksdb_options_set_create_if_missing(options, 1);
    rocksdb_options_set_write_buffer_size(options, write_buffer_bytes(cache_bytes));
    rocksdb_options_set_max_write_buffer_number(options, WRITE_BUFFERS);
    rocksdb_options_set_memtable_prefix_bloom_size_ratio(options,
                                                         BUFFER_BLOOM_SHARE);
    rocksdb_options_set_memtable_whole_key_filtering(options, 1);
    rocksdb_options_set_max_total_wal_size(options, LOG_TOTAL_BYTES);
    rocksdb_options_set_max_background_jobs(options, BACKGROUND_JOBS);
    rocksdb_options_set_max_open_files(options, OPEN_FILES);
    rocksdb_options_set_info_log_level(options, INFO_LEVEL_HEADER);
    rocksdb_options_set_keep_log_file_num(options, 1);
    rocksdb_options_set_stats_dump_period_sec(options, 0);
    rocksdb_options_set_stats_persist_period_sec(options, 0);
    set_table_options(options, cache_bytes);
    pin_formats(options);
    set_insert_hints(options);
    set_no_resume(options);
    return options;
}

/* Make the directory if need be, and have it alone. Its files show all names, so it
 * is closed to other users, also if it exists. */
static int lock_directory(struct kv_rocks *rocks)
{
    int rc;

    if (mkdir(rocks->directory, S_IRWXU) != 0 &&
        (errno != EEXIST || chmod(rocks->directory, S_IRWXU) != 0))
        goto failed;
    rocks->lock_fd = open(rocks->directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (rocks->lock_fd >= 0 && flock(rocks->lock_fd, LOCK_EX | LOCK_NB) == 0)
        return 0;
failed:
    rc = errno == EWOULDBLOCK ? -EBUSY : errno == ENOSPC ? -ENOSPC : -EIO;
    log_error("names in %s: %s", rocks->directory,
              rc == -EBUSY ? "in use by another process" : strerror(errno));
    return rc;
}

/* Is it as far as its mark says? */
static int check_mark(struct kv_rocks *rocks, uint64_t machine)
{
    uint64_t least, found;
    char *error = NULL;
    rocksdb_t *db;
    int rc = kv_mark_look(&rocks->mark, rocks->directory, machine, &least);

    if (rc != 0 || least == 0)
        return rc;
    db = rocksdb_open_for_read_only(rocks->options, rocks->directory, 0,
                                    &error);
    if (error != NULL)
        return take_error(rocks, "open", error);
    found = rocksdb_get_latest_sequence_number(db);
    rocksdb_close(db);
    if (found >= least)
        return 0;
    log_error("names in %s: damaged: changes up to %llu were acknowledged, "
              "but only those up to %llu are there (to go on with these, "
              "remove %s.mark)",
              rocks->directory, (unsigned long long)least,
              (unsigned long long)found, rocks->directory);
    return -EIO;
}

static int open_database(struct kv_rocks *rocks)
{
    char *error = NULL;
    int rc;

    rocks->db = rocksdb_open(rocks->options, rocks->directory, &error);
    rc = take_error(rocks, "open", error);
    if (rc == 0)
        rc = kv_mark_open(&rocks->mark, rocks->directory,
                          rocksdb_get_latest_sequence_number(rocks->db));
    return rc;
}

static void close_database(struct kv_rocks *rocks)
{
    pthread_mutex_lock(&rocks->sync_lock);
    if (rocks->db != NULL)
        rocksdb_close(rocks->db);
    rocks->db = NULL;
    rocks->refusal = 0;
    rocks->has_sync_failed = false;
    pthread_mutex_unlock(&rocks->sync_lock);
}

static void note(struct kv_rocks *rocks, bool is_synced)
{
    pthread_mutex_lock(&rocks->mark_lock);
    kv_mark_note(&rocks->mark, rocksdb_get_latest_sequence_number(rocks->db),
                 is_synced);
    pthread_mutex_unlock(&rocks->mark_lock);
}

static void rocks_destroy(struct kv_rocks *rocks)
{
    bool is_orderly = rocks->db != NULL && rocks->refusal == 0 && !rocks->has_sync_failed;

    close_database(rocks);
    kv_mark_close(&rocks->mark, is_orderly);
    rocksdb_writebatch_wi_destroy(rocks->indexed);
    rocksdb_writebatch_destroy(rocks->batch);
    rocksdb_writeoptions_destroy(rocks->writes);
    rocksdb_readoptions_destroy(rocks->reads);
    rocksdb_options_destroy(rocks->options);
    if (rocks->lock_fd >= 0)
        close(rocks->lock_fd);
    free(rocks->directory);
    free(rocks);
}

static int rocks_open(const struct kv_config *config, struct kv **kv_out)
{
    struct kv_rocks *rocks = mem_calloc(1, sizeof(*rocks));
    int rc;

    if (rocks == NULL)
        return -ENOMEM;
    rocks->directory = mem_strdup(config->directory);
    if (rocks->directory == NULL) {
        free(rocks);
        return -ENOMEM;
    }
    rocks->kv.driver = &kv_rocksdb;
    rocks->kv.can_sync_beside = true;
    pthread_mutex_init(&rocks->sync_lock, NULL);
    pthread_mutex_init(&rocks->mark_lock, NULL);
    rocks->lock_fd = -1;
    rocks->cache.nslots =
        config->cache_bytes > CACHE_BYTES ? KV_CACHE_SLOTS_MAX : KV_CACHE_SLOTS_MIN;
    kv_cache_clear(&rocks->cache);
    rocks->options = make_options(config->cache_bytes);
    rocks->reads = rocksdb_readoptions_create();
    rocks->writes = rocksdb_writeoptions_create();
    rocks->indexed = rocksdb_writebatch_wi_create(0, 1);
    rocks->batch = rocksdb_writebatch_create();
    rc = lock_directory(rocks);
    if (rc == 0)
        rc = check_mark(rocks, config->machine);
    if (rc == 0)
        rc = open_database(rocks);
    if (rc != 0) {
        rocks_destroy(rocks);
        return rc;
    }
    *kv_out = &rocks->kv;
    return 0;
}

/* RocksDB leaves files alone whose names it does not know. */
static int rocks_open_journal(const struct kv_config *config)
{
    char path[PATH_MAX];
    int fd;

    snprintf(path, sizeof(path), "%s/journal", config->directory);
    fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC, S_IRUSR | S_IWUSR);
    if (fd >= 0)
        return fd;
    fd = -errno;
    log_error("%s: %m", path);
    return fd;
}

static void rocks_close(struct kv *kv)
{
    rocks_destroy(rocks_of(kv));
}

/*
 * Transactions.
 */

static void open_for_reading(struct kv_rocks *rocks)
{
    char *error = NULL;

    rocks->db = rocksdb_open_for_read_only(rocks->options, rocks->directory, 0,
                                           &error);
    if (take_error(rocks, "open for reading", error) != 0)
        rocks->db = NULL;
}

/* What is open for reading stays so until this has worked. */
static int open_again(struct kv_rocks *rocks)
{
    rocksdb_t *reading = rocks->db;
    int rc = open_database(rocks);

    if (rc != 0 && rocks->db != NULL)
        rocksdb_close(rocks->db);
    if (rc != 0)
        rocks->db = reading;
    else if (reading != NULL)
        rocksdb_close(reading);
    rocks->retry_ns = rc == 0 ? 0 : clock_now(clock_real()) + REOPEN_NS;
    return rc;
}

static int open_anew(struct kv_rocks *rocks)
{
    struct statvfs fs;

    if (statvfs(rocks->directory, &fs) != 0)
        return -EIO;
    if ((uint64_t)fs.f_bavail * fs.f_frsize < REOPEN_BYTES)
        return -ENOSPC;
    if (clock_now(clock_real()) < rocks->retry_ns)
        return rocks->refusal != 0 ? rocks->refusal : -EIO;
    return open_again(rocks);
}

static int recover(struct kv_rocks *rocks)
{
    int rc;

    if (rocks->has_sync_failed)
        close_database(rocks);
    kv_cache_clear(&rocks->cache);
    pthread_mutex_lock(&rocks->sync_lock);
    rc = open_anew(rocks);
    if (rc != 0 && rocks->db == NULL)
        open_for_reading(rocks);
    if (rocks->db != NULL)
        rocks->refusal = rc;
    pthread_mutex_unlock(&rocks->sync_lock);
    return rc;
}

static int rocks_begin(struct kv *kv)
{
    struct kv_rocks *rocks = rocks_of(kv);
    int rc;

    assert(!rocks->is_begun);
    /* By default each thread counts every comparison of keys. */
    rocksdb_set_perf_level(rocksdb_disable);
    if (rocks->db == NULL || rocks->refusal != 0 || rocks->has_sync_failed) {
        if (kv->is_hurried)
            return kv_miss(kv);
        rc = recover(rocks);
        if (rocks->db == NULL)
            return rc;
    }
    rocks->is_begun = true;
    rocks->transaction++;
    return 0;
}

static void index_put(void *to, const char *key, size_t key_len, const char *value, size_t len)
{
    rocksdb_writebatch_wi_put(to, key, key_len, value, len);
}

static void index_delete(void *to, const char *key, size_t key_len)
{
    rocksdb_writebatch_wi_delete(to, key, key_len);
}

static rocksdb_writebatch_wi_t *index_writes(struct kv_rocks *rocks)
{
    rocksdb_writebatch_iterate(rocks->batch, rocks->indexed, index_put, index_delete);
    rocksdb_writebatch_clear(rocks->batch);
    return rocks->indexed;
}

static void rocks_rollback(struct kv *kv)
{
    struct kv_rocks *rocks = rocks_of(kv);

    if (rocks->kinds != 0)
        kv_cache_clear(&rocks->cache);
    if (rocksdb_writebatch_wi_count(rocks->indexed) > 0)
        rocksdb_writebatch_wi_clear(rocks->indexed);
    rocksdb_writebatch_clear(rocks->batch);
    rocks->kinds = 0;
    rocks->is_begun = false;
}

static int rocks_commit(struct kv *kv, bool sync)
{
    struct kv_rocks *rocks = rocks_of(kv);
    char *error = NULL;
    int rc;

    assert(rocks->is_begun);
    if (rocks->refusal != 0 || (kv->is_hurried && sync)) {
        rocks_rollback(kv);
        return rocks->refusal != 0 ? rocks->refusal : kv_miss(kv);
    }
    rocksdb_writeoptions_set_sync(rocks->writes, sync);
    rocksdb_writeoptions_set_no_slowdown(rocks->writes, kv->is_hurried);
    if (rocksdb_writebatch_wi_count(rocks->indexed) > 0)
        rocksdb_write_writebatch_wi(rocks->db, rocks->writes, index_writes(rocks), &error);
    else
        rocksdb_write(rocks->db, rocks->writes, rocks->batch, &error);
    if (error == NULL) /* the cache stays */
        rocks->kinds = 0;
    rocks_rollback(kv);
    if (has_missed(rocks, error))
        return -EAGAIN;
    rc = take_error(rocks, "commit", error);
    if (rc != 0)
        close_database(rocks);
    else
        note(rocks, sync);
    return rc;
}

/* The last change is taken first, for others may be committed during the sync. */
static int sync_log(struct kv_rocks *rocks)
{
    uint64_t change = rocksdb_get_latest_sequence_number(rocks->db);
    char *error = NULL;
    int rc;

    rocksdb_flush_wal(rocks->db, 1, &error);
    rc = take_error(rocks, "sync", error);
    rocks->has_sync_failed = rc != 0;
    if (rc != 0)
        return rc;
    pthread_mutex_lock(&rocks->mark_lock);
    kv_mark_note_synced(&rocks->mark, change);
    pthread_mutex_unlock(&rocks->mark_lock);
    return 0;
}

static int rocks_sync(struct kv *kv)
{
    struct kv_rocks *rocks = rocks_of(kv);
    int rc = -EIO;

    pthread_mutex_lock(&rocks->sync_lock);
    if (rocks->db != NULL && rocks->refusal == 0 && !rocks->has_sync_failed)
        rc = sync_log(rocks);
    pthread_mutex_unlock(&rocks->sync_lock);
    return rc;
}

/*
 * Reads and writes. The batch is empty outside of a transaction.
 */

/* @param found  NULL: there is no such key. */
static int copy_value(const char *found, size_t found_len, void *value,
                      size_t room, size_t *value_len_out)
{
    if (found == NULL)
        return -ENOENT;
    if (found_len > room)
        return -EOVERFLOW;
    if (found_len > 0)
        memcpy(value, found, found_len);
    *value_len_out = found_len;
    return 0;
}

static int rocks_get(struct kv *kv, const void *key, size_t key_len,
                     void *value, size_t room, size_t *value_len_out)
{
    struct kv_rocks *rocks = rocks_of(kv);
    struct kv_cached *cached = kv_cache_slot(&rocks->cache, key, key_len);
    char *error = NULL, *found;
    size_t found_len = 0;
    int rc;

    if (rocks->db == NULL)
        return -EIO;
    if (kv_cache_has(&rocks->cache, cached, key, key_len))
        return copy_value(cached->is_missing ? NULL : cached->bytes + key_len,
                          cached->value_len, value, room, value_len_out);
    rocksdb_readoptions_set_read_tier(rocks->reads, kv->is_hurried ? MEMORY_TIER : 0);
    /* The slot may have lost a write of this transaction. */
    if (cached->written == rocks->transaction && (cached->nputs > 1 || cached->generation == 0))
        found = rocksdb_writebatch_wi_get_from_batch_and_db(
            index_writes(rocks), rocks->db, rocks->reads, key, key_len, &found_len, &error);
    else
        found = rocksdb_get(rocks->db, rocks->reads, key, key_len, &found_len, &error);
    if (has_missed(rocks, error))
        return -EAGAIN;
    if (take_error(rocks, "get", error) != 0)
        return -EIO;
    kv_cache_put(&rocks->cache, cached, key, key_len, found, found_len);
    rc = copy_value(found, found_len, value, room, value_len_out);
    rocksdb_free(found);
    return rc;
}

static uint64_t kinds_of(const unsigned char *prefix, size_t len)
{
    return len > 0 ? 1ull << *prefix % 64 : UINT64_MAX;
}

/* @param value  NULL: delete the key. */
static int write_pair(struct kv_rocks *rocks, const void *key, size_t key_len,
                      const void *value, size_t value_len)
{
    struct kv_cached *slot;

    assert(rocks->is_begun);
    if (key_len > KV_KEY_MAX || value_len > KV_VALUE_MAX)
        return -EINVAL;
    if (value != NULL)
        rocksdb_writebatch_put(rocks->batch, key, key_len, value, value_len);
    else
        rocksdb_writebatch_delete(rocks->batch, key, key_len);
    rocks->kinds |= kinds_of(key, key_len);
    slot = kv_cache_slot(&rocks->cache, key, key_len);
    if (slot->written != rocks->transaction)
        slot->nputs = 0;
    slot->written = rocks->transaction;
    kv_cache_put(&rocks->cache, slot, key, key_len, value, value_len);
    return 0;
}

static int rocks_put(struct kv *kv, const void *key, size_t key_len,
                     const void *value, size_t value_len)
{
    return write_pair(rocks_of(kv), key, key_len, value_len > 0 ? value : "", value_len);
}

static int rocks_del(struct kv *kv, const void *key, size_t key_len)
{
    return write_pair(rocks_of(kv), key, key_len, NULL, 0);
}

/* The least key above every key with this prefix. @return its length; 0: there
 * is none. */
static size_t end_of_prefix(const void *prefix, size_t len, char *end)
{
    if (len > 0)
        memcpy(end, prefix, len);
    while (len > 0 && (unsigned char)end[len - 1] == 0xff)
        len--;
    if (len > 0)
        end[len - 1]++;
    return len;
}

static bool has_prefix(const char *key, size_t key_len, const void *prefix,
                       size_t prefix_len)
{
    return key_len >= prefix_len &&
           (prefix_len == 0 || memcmp(key, prefix, prefix_len) == 0);
}

static void visit(rocksdb_iterator_t *at, const void *prefix, size_t prefix_len,
                  kv_each_fn *each, void *ctx)
{
    const char *key, *value;
    size_t key_len, value_len;

    for (; rocksdb_iter_valid(at); rocksdb_iter_next(at)) {
        key = rocksdb_iter_key(at, &key_len);
        value = rocksdb_iter_value(at, &value_len);
        if (!has_prefix(key, key_len, prefix, prefix_len) ||
            !each(ctx, key, key_len, value, value_len))
            break;
    }
}

static int rocks_each(struct kv *kv, const void *from, size_t from_len,
                      const void *prefix, size_t prefix_len, kv_each_fn *each,
                      void *ctx)
{
    struct kv_rocks *rocks = rocks_of(kv);
    rocksdb_readoptions_t *reads;
    rocksdb_iterator_t *at;
    char end[KV_KEY_MAX];
    char *error = NULL;
    size_t end_len;
    int rc;

    if (prefix_len > KV_KEY_MAX)
        return -EINVAL;
    if (rocks->db == NULL)
        return -EIO;
    if (kv_compare(from, from_len, prefix, prefix_len) < 0) {
        from = prefix;
        from_len = prefix_len;
    }
    reads = rocksdb_readoptions_create();
    if (kv->is_hurried) {
        rocksdb_readoptions_set_read_tier(reads, MEMORY_TIER);
        rocksdb_readoptions_set_max_skippable_internal_keys(reads, HURRIED_SKIPS_MAX);
    }
    end_len = end_of_prefix(prefix, prefix_len, end);
    if (end_len > 0)
        rocksdb_readoptions_set_iterate_upper_bound(reads, end, end_len);
    at = rocksdb_create_iterator(rocks->db, reads);
    if (rocks->kinds & kinds_of(prefix, prefix_len))
        at = rocksdb_writebatch_wi_create_iterator_with_base(index_writes(rocks), at);
    rocksdb_iter_seek(at, from, from_len);
    visit(at, prefix, prefix_len, each, ctx);
    rocksdb_iter_get_error(at, &error);
    rc = has_missed(rocks, error) ? -EAGAIN
                                  : take_error(rocks, "iteration", error);
    rocksdb_iter_destroy(at);
    rocksdb_readoptions_destroy(reads);
    return rc == 0 || rc == -EAGAIN ? rc : -EIO;
}

const struct kv_driver kv_rocksdb = {
    .open = rocks_open,
    .close = rocks_close,
    .begin = rocks_begin,
    .get = rocks_get,
    .put = rocks_put,
    .del = rocks_del,
    .each = rocks_each,
    .commit = rocks_commit,
    .rollback = rocks_rollback,
    .sync = rocks_sync,
    .sync_beside = rocks_sync,
    .open_journal = rocks_open_journal,
};
