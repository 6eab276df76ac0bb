/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * obj_files and its kernel: descriptors, syncs, registered memory, removals,
 * and devices that fail or are full.
 */
#include "tests/store/obj_files_fixture.h"

#include <sys/resource.h>

static unsigned open_descriptors(void)
{
    DIR *dir = opendir("/proc/self/fd");
    unsigned n = 0;

    while (readdir(dir) != NULL)
        n++;
    closedir(dir);
    return n;
}

static void test_open_descriptors_are_bounded(void)
{
    enum { N = 200 };
    struct obj_store *store;
    struct rlimit limit, low;
    unsigned before;
    char byte;

    getrlimit(RLIMIT_NOFILE, &limit);
    low = limit;
    low.rlim_cur = 64; /* a quarter of it, 16, is kept open */
    setrlimit(RLIMIT_NOFILE, &low);
    store = fixture_open();
    before = open_descriptors();
    for (unsigned i = 0; i < N; i++)
        CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO + i, 0, "a", 1), 1);
    CU_ASSERT(open_descriptors() <= before + QUIET_MIN);
    for (unsigned i = 0; i < N; i++) {
        CU_ASSERT_EQUAL(do_io(store, OBJ_READ, INO + i, 0, &byte, 1), 1);
        CU_ASSERT_EQUAL(do_io(store, OBJ_SYNC, INO + i, 0, NULL, 0), 0);
        CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, INO + i, 0, NULL, 0), 0);
    }
    CU_ASSERT_EQUAL(open_descriptors(), before);
    obj_close(store);
    setrlimit(RLIMIT_NOFILE, &limit);
}

static void write_objects(struct obj_store *store, unsigned n)
{
    for (unsigned i = 0; i < n; i++)
        CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO + i, 0, "a", 1), 1);
}

/* Those that one has open already are closed when there is another. */
static void test_stores_share_the_descriptors(void)
{
    enum { N = 80 };
    struct obj_store *store, *other;
    struct rlimit limit, low;
    unsigned before;

    getrlimit(RLIMIT_NOFILE, &limit);
    low = limit;
    low.rlim_cur = 256; /* 64 for one, 32 for each of two */
    setrlimit(RLIMIT_NOFILE, &low);
    store = fixture_open();
    before = open_descriptors();
    write_objects(store, N);
    CU_ASSERT_EQUAL(open_descriptors(), before + 64);
    other = fixture_open();
    write_objects(store, 1);
    CU_ASSERT_EQUAL(store_of(store)->table.nquiet, 32);
    obj_close(other);
    write_objects(store, N);
    CU_ASSERT_EQUAL(open_descriptors(), before + 64);
    for (unsigned i = 0; i < N; i++)
        CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, INO + i, 0, NULL, 0), 0);
    obj_close(store);
    setrlimit(RLIMIT_NOFILE, &limit);
}

/* Does nobody have the file open? A lease tells. Waits for it a while, since
 * the kernel lets go of registered files in the background. */
static bool is_let_go(const char *path)
{
    int fd = open(path, O_RDWR);
    bool is = false;

    for (unsigned i = 0; !is && i < 500; i++) {
        is = fcntl(fd, F_SETLEASE, F_WRLCK) == 0;
        if (!is)
            poll(NULL, 0, 10);
    }
    close(fd);
    return is;
}

static void test_a_file_in_use_is_registered_and_let_go(void)
{
    struct obj_store *store = fixture_open();
    struct files_store *files = store_of(store);
    struct file *file;
    char path[512], byte;

    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 0, "a", 1), 1);
    for (unsigned i = 0; i < 2 * REGISTER_AFTER; i++)
        CU_ASSERT_EQUAL(do_io(store, OBJ_READ, INO, 0, &byte, 1), 1);
    CU_ASSERT_EQUAL(byte, 'a');
    file = file_table_get(&files->table, INO, 0);
    CU_ASSERT_EQUAL(file->registered & 1,
                    files->nplaces > 0 && !files->is_memory);
    file_table_put(&files->table, file);
    CU_ASSERT(file_table_evict(&files->table));
    path_of(INO, path);
    CU_ASSERT(is_let_go(path));
    CU_ASSERT_EQUAL(do_io(store, OBJ_READ, INO, 0, &byte, 1), 1);
    CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, INO, 0, NULL, 0), 0);
    obj_close(store);
}

/* More busy objects than descriptors: some fail, all end, the store lives. */
static void test_want_of_descriptors_concerns_one_operation(void)
{
    enum { N = 64 };
    static struct obj_io ios[N];
    struct obj_store *store = fixture_open();
    struct rlimit limit, low;
    unsigned failed = 0;

    getrlimit(RLIMIT_NOFILE, &limit);
    low = limit;
    low.rlim_cur = open_descriptors() + 4;
    setrlimit(RLIMIT_NOFILE, &low);
    for (unsigned i = 0; i < N; i++) {
        ios[i] = (struct obj_io){.verb = OBJ_WRITE,
                                 .ino = INO + i,
                                 .memory = "a",
                                 .length = 1,
                                 .done = note_end};
        obj_submit(store, &ios[i]);
    }
    drain_to(store, 0);
    setrlimit(RLIMIT_NOFILE, &limit);
    for (unsigned i = 0; i < N; i++) {
        CU_ASSERT(ios[i].result == 1 || ios[i].result == -EMFILE);
        failed += ios[i].result != 1;
        CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, INO + i, 0, NULL, 0), 0);
    }
    CU_ASSERT(failed < N);
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 0, "a", 1), 1);
    CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, INO, 0, NULL, 0), 0);
    obj_close(store);
}

static void test_file_too_big_concerns_one_operation(void)
{
    struct obj_store *store = fixture_open();
    struct rlimit limit, low;
    char bytes[8192] = {0};

    signal(SIGXFSZ, SIG_IGN);
    getrlimit(RLIMIT_FSIZE, &limit);
    low = limit;
    low.rlim_cur = 10000;
    setrlimit(RLIMIT_FSIZE, &low);
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 0, bytes, 8192), 8192);
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 8192, bytes, 8192), -EFBIG);
    CU_ASSERT_EQUAL(do_io(store, OBJ_TRUNCATE, INO, 20000, NULL, 0), -EFBIG);
    setrlimit(RLIMIT_FSIZE, &limit);
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 8192, bytes, 8192), 8192);
    CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, INO, 0, NULL, 0), 0);
    obj_close(store);
}

static void test_first_sync_covers_the_directory(void)
{
    struct obj_store *base = fixture_open();
    struct shard *shard = &store_of(base)->shards[file_shard(INO)];

    CU_ASSERT_EQUAL(shard->synced, 0);
    CU_ASSERT_EQUAL(do_io(base, OBJ_WRITE, INO, 0, "a", 1), 1);
    CU_ASSERT_EQUAL(shard->changed, 2);
    CU_ASSERT_EQUAL(do_io(base, OBJ_SYNC, INO, 0, NULL, 0), 0);
    CU_ASSERT_EQUAL(shard->synced, 2);
    CU_ASSERT_EQUAL(do_io(base, OBJ_DESTROY, INO, 0, NULL, 0), 0);
    CU_ASSERT_EQUAL(shard->changed, 3);
    CU_ASSERT_EQUAL(do_io(base, OBJ_SYNC, INO, 0, NULL, 0), 0);
    CU_ASSERT_EQUAL(shard->synced, 3);
    obj_close(base);
}

/* Only of a file that is known to be new, and only where the file system says so. */
static void test_a_new_file_syncs_its_own_name(void)
{
    struct obj_store *base = fixture_open();
    struct shard *shard = &store_of(base)->shards[file_shard(INO)];

    for (unsigned does = 0; does < 2; does++) {
        store_of(base)->syncs_new_names = does;
        obj_fresh(base, INO);
        CU_ASSERT_EQUAL(do_io(base, OBJ_WRITE, INO, 0, "a", 1), 1);
        CU_ASSERT_EQUAL(do_io(base, OBJ_SYNC, INO, 0, NULL, 0), 0);
        CU_ASSERT_EQUAL(shard->changed - shard->synced, does);
        CU_ASSERT_EQUAL(do_io(base, OBJ_DESTROY, INO, 0, NULL, 0), 0);
        CU_ASSERT_EQUAL(do_io(base, OBJ_SYNC, INO, 0, NULL, 0), 0);
        CU_ASSERT_EQUAL(shard->changed, shard->synced);
    }
    obj_close(base);
}

/* A pipe takes no fsync: the file's own code is told, not that of the directory
 * whose sync then did not begin, and the directory is synced another time. */
static void test_a_failed_sync_leaves_the_directory_to_the_next(void)
{
    struct obj_store *base = fixture_open();
    struct files_store *store = store_of(base);
    struct shard *shard = &store->shards[file_shard(INO)];
    struct file *file;
    int ends[2], fd;

    CU_ASSERT_EQUAL(do_io(base, OBJ_WRITE, INO, 0, "a", 1), 1);
    file = file_table_get(&store->table, INO, 0);
    fd = file->fd;
    file_table_put(&store->table, file);
    CU_ASSERT_EQUAL_FATAL(pipe2(ends, O_CLOEXEC), 0);
    file->fd = ends[1];
    CU_ASSERT_EQUAL(do_io(base, OBJ_SYNC, INO, 0, NULL, 0), -EINVAL);
    CU_ASSERT_EQUAL(shard->synced, 0);
    file->fd = fd;
    CU_ASSERT_EQUAL(do_io(base, OBJ_SYNC, INO, 0, NULL, 0), 0);
    CU_ASSERT_EQUAL(shard->synced, shard->changed);
    CU_ASSERT_EQUAL(do_io(base, OBJ_DESTROY, INO, 0, NULL, 0), 0);
    close(ends[0]);
    close(ends[1]);
    obj_close(base);
}

/* Write so many new objects, and then sync all at once.
 * @return the most that were synced one by one at the same time. */
static unsigned sync_many(struct obj_store *base, unsigned count)
{
    struct files_store *store = store_of(base);
    struct obj_io ios[16];
    unsigned most;

    for (unsigned i = 0; i < count; i++)
        CU_ASSERT_EQUAL(do_io(base, OBJ_WRITE, INO + i, 0, "a", 1), 1);
    for (unsigned i = 0; i < count; i++) {
        ios[i] = (struct obj_io){
            .verb = OBJ_SYNC, .ino = INO + i, .done = note_end, .result = 1};
        obj_submit(base, &ios[i]);
    }
    admit(store);
    most = store->syncs.nalone;
    while (obj_pending(base) > 0)
        if (obj_poll(base) == 0)
            poll(&(struct pollfd){obj_wait_fd(base), POLLIN, 0}, 1, 10);
    for (unsigned i = 0; i < count; i++) {
        const struct shard *shard = &store->shards[file_shard(INO + i)];

        CU_ASSERT_EQUAL(ios[i].result, 0);
        CU_ASSERT_EQUAL(shard->synced, shard->changed);
    }
    for (unsigned i = 0; i < count; i++)
        CU_ASSERT_EQUAL(do_io(base, OBJ_DESTROY, INO + i, 0, NULL, 0), 0);
    return most;
}

/* A descriptor of O_PATH takes no syncfs, but opens the shards. */
static void test_many_syncs_are_one_until_that_fails(void)
{
    struct obj_store *base = fixture_open();
    struct files_store *store = store_of(base);
    int dir_fd = store->dir_fd;

    store->syncs.may_group = true;
    CU_ASSERT_EQUAL(sync_many(base, 3), 3);
    CU_ASSERT_EQUAL(sync_many(base, 16), 0);
    CU_ASSERT(store->syncs.may_group);
    store->dir_fd = openat(dir_fd, ".", O_PATH | O_CLOEXEC);
    CU_ASSERT_EQUAL(sync_many(base, 16), 0);
    close(store->dir_fd);
    store->dir_fd = dir_fd;
    CU_ASSERT_EQUAL(sync_many(base, 16), 16);
    obj_close(base);
}

static void test_registered_memory_moves_bytes(void)
{
    struct obj_store *store;
    struct pool pool;
    char *buffer, *other;

    CU_ASSERT_EQUAL_FATAL(pool_init(&pool, 4, 65536), 0);
    obj_fixture.config.pool = pool.base;
    obj_fixture.config.pool_size = 4 * 65536;
    store = fixture_open();
    buffer = pool_get(&pool);
    other = pool_get(&pool);
    memset(buffer, 'r', 65536);
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 1, buffer, 65536), 65536);
    CU_ASSERT_EQUAL(do_io(store, OBJ_READ, INO, 2, other, 65000), 65000);
    CU_ASSERT_EQUAL(memcmp(buffer, other, 65000), 0);
    CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, INO, 0, NULL, 0), 0);
    obj_close(store);
    obj_fixture.config.pool = NULL;
    obj_fixture.config.pool_size = 0;
    pool_fini(&pool);
}

/* Memory that cannot be registered (nothing is mapped there). */
static void test_refused_registration_is_no_error(void)
{
    struct obj_store *store;

    obj_fixture.config.pool = (void *)4096;
    obj_fixture.config.pool_size = 65536;
    store = fixture_open();
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 0, "a", 1), 1);
    CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, INO, 0, NULL, 0), 0);
    obj_close(store);
    obj_fixture.config.pool = NULL;
    obj_fixture.config.pool_size = 0;
}

static void test_wait_fd_wakes_epoll(void)
{
    struct obj_store *store = fixture_open();
    struct obj_io io = {.verb = OBJ_WRITE,
                        .ino = INO,
                        .memory = "a",
                        .length = 1,
                        .done = note_end};
    struct obj_io sync = {.verb = OBJ_SYNC, .ino = INO, .done = note_end};
    struct epoll_event event = {.events = EPOLLIN};
    int fd = epoll_create1(EPOLL_CLOEXEC);
    int n;

    CU_ASSERT_EQUAL(epoll_ctl(fd, EPOLL_CTL_ADD, obj_wait_fd(store), &event),
                    0);
    obj_submit(store, &io);
    obj_submit(store, &sync);
    while (obj_pending(store) > 0) {
        if (obj_poll(store) > 0)
            continue;
        n = epoll_wait(fd, &event, 1, 20000);
        CU_ASSERT_FATAL(n == 1 || (n == -1 && errno == EINTR));
    }
    CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, INO, 0, NULL, 0), 0);
    obj_close(store);
    close(fd);
}

static void test_open_names_the_cause(void)
{
    struct obj_config config = {.directory = "/nonexistent/target"};
    struct obj_store *store = NULL;

    CU_ASSERT_EQUAL(obj_open(&obj_files, &config, &store), -ENOENT);
    CU_ASSERT_PTR_NULL(store);
}

/* An open file without a name is read, but nothing in it will last. */
static void test_a_removed_file_is_not_synced(void)
{
    struct obj_store *store = fixture_open();
    char path[512], bytes[8];

    path_of(INO, path);
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 0, "abc", 3), 3);
    CU_ASSERT_EQUAL(do_io(store, OBJ_SYNC, INO, 0, NULL, 0), 0);
    CU_ASSERT_EQUAL(unlink(path), 0);
    CU_ASSERT_EQUAL(do_io(store, OBJ_READ, INO, 0, bytes, 8), 3);
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 0, "abc", 3), 3);
    CU_ASSERT_EQUAL(do_io(store, OBJ_SYNC, INO, 0, NULL, 0), -EIO);
    CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, INO, 0, NULL, 0), 0);
    obj_close(store);
}

/* While it is not 0, the reads and writes of queue_threads fail with this code. */
static _Atomic int device_code;

ssize_t preadv2(int fd, const struct iovec *iov, int n, off_t at, int flags)
{
    errno = device_code;
    return errno != 0 ? -1 : syscall(SYS_preadv2, fd, iov, n, at, 0, flags);
}

ssize_t pwritev2(int fd, const struct iovec *iov, int n, off_t at, int flags)
{
    errno = device_code;
    return errno != 0 ? -1 : syscall(SYS_pwritev2, fd, iov, n, at, 0, flags);
}

static void test_each_failure_of_the_block_layer_is_eio(void)
{
    static const int codes[] = {ETIMEDOUT,    ENOLINK,   EREMOTEIO, EBADE,
                                ENODATA,      EILSEQ,    EBUSY,     ENODEV,
                                ETOOMANYREFS, EOVERFLOW, EREMCHG,   ETIME};
    struct obj_config config = obj_fixture.config;
    struct obj_store *store;
    char byte;

    config.queue = &queue_threads;
    CU_ASSERT_EQUAL_FATAL(obj_open(&obj_files, &config, &store), 0);
    ((struct files_store *)store)->is_memory = false; /* also on tmpfs */
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 0, "a", 1), 1);
    for (size_t i = 0; i < sizeof(codes) / sizeof(codes[0]); i++) {
        device_code = codes[i];
        CU_ASSERT_EQUAL(do_io(store, OBJ_READ, INO, 0, &byte, 1), -EIO);
        CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 0, "a", 1), -EIO);
    }
    device_code = ENOSPC;
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 0, "a", 1), -ENOSPC);
    device_code = 0;
    CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, INO, 0, NULL, 0), 0);
    obj_close(store);
}

static void test_a_removed_directory_is_an_error(void)
{
    struct obj_store *store = fixture_open();
    char path[512], byte;

    path_of(INO, path);
    *strrchr(path, '/') = '\0';
    CU_ASSERT_EQUAL(rmdir(path), 0);
    CU_ASSERT_EQUAL(do_io(store, OBJ_READ, INO, 0, &byte, 1), -EIO);
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 0, "a", 1), -EIO);
    CU_ASSERT_EQUAL(do_io(store, OBJ_STAT, INO, 0, NULL, 0), -EIO);
    CU_ASSERT_EQUAL(do_io(store, OBJ_READ, INO + 1, 0, &byte, 1), 0);
    CU_ASSERT_EQUAL(mkdir(path, 0700), 0);
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 0, "a", 1), 1);
    CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, INO, 0, NULL, 0), 0);
    obj_close(store);
}

static void test_many_removals_end(void)
{
    enum { N = 200 };
    static struct obj_io ios[N];
    struct obj_store *store = fixture_open();
    char path[512];

    for (unsigned i = 0; i < N; i++)
        CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO + i, 0, "a", 1), 1);
    for (unsigned i = 0; i < N; i++) {
        ios[i] = (struct obj_io){
            .verb = OBJ_DESTROY, .ino = INO + i, .done = note_end, .result = 1};
        obj_submit(store, &ios[i]);
    }
    drain_to(store, 0);
    for (unsigned i = 0; i < N; i++) {
        path_of(INO + i, path);
        CU_ASSERT_EQUAL(ios[i].result, 0);
        CU_ASSERT_EQUAL(access(path, F_OK), -1);
    }
    obj_close(store);
}

/* How many lines did fn() log that have the words? */
static unsigned lines_logged(void (*fn)(struct obj_store *store),
                             struct obj_store *store, const char *words)
{
    FILE *file = tmpfile();
    int old = dup(STDERR_FILENO);
    char line[512];
    unsigned n = 0;

    CU_ASSERT_FATAL(file != NULL && old >= 0);
    dup2(fileno(file), STDERR_FILENO);
    fn(store);
    dup2(old, STDERR_FILENO);
    close(old);
    rewind(file);
    while (fgets(line, sizeof(line), file) != NULL)
        n += strstr(line, words) != NULL;
    fclose(file);
    return n;
}

static void remove_in_vain(struct obj_store *store)
{
    for (unsigned i = 0; i < UNREMOVED_MAX; i++)
        CU_ASSERT(do_io(store, OBJ_DESTROY, INO, 0, NULL, 0) < 0);
}

/* A directory in its place cannot be unlinked. */
static void test_lasting_failures_to_remove_are_logged(void)
{
    struct obj_store *store = fixture_open();
    char path[512];

    path_of(INO, path);
    CU_ASSERT_EQUAL(mkdir(path, 0700), 0);
    CU_ASSERT_EQUAL(lines_logged(remove_in_vain, store, "keep their space"), 1);
    CU_ASSERT_EQUAL(rmdir(path), 0);
    CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, INO, 0, NULL, 0), 0);
    CU_ASSERT_EQUAL(store_of(store)->unremoved, 0);
    obj_close(store);
}

static void open_twice(struct obj_store *unused)
{
    struct obj_store *store;

    for (unsigned i = 0; i < 2; i++) {
        store = fixture_open();
        CU_ASSERT_PTR_EQUAL(store_of(store)->device->driver, &queue_threads);
        CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 0, "a", 1), 1);
        CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, INO, 0, NULL, 0), 0);
        obj_close(store);
    }
}

/* A kernel whose io_uring cannot open files stands for one that has none. */
static void test_threads_serve_where_io_uring_is_refused(void)
{
    const struct queue_driver *queue = obj_fixture.config.queue;
    int old = lacking;

    lacking = IORING_OP_OPENAT;
    obj_fixture.config.queue = NULL;
    CU_ASSERT_EQUAL(lines_logged(open_twice, NULL, "io_uring is refused"), 1);
    obj_fixture.config.queue = queue;
    lacking = old;
}

static void set_read_only(const char *path, bool is_read_only)
{
    CU_ASSERT_EQUAL(mount(NULL, path, NULL,
                          MS_REMOUNT | (is_read_only ? MS_RDONLY : 0), NULL),
                    0);
}

/* In the tiny file system of the next test, empty. */
static void read_only_device(const char *tiny)
{
    struct obj_store *store = fixture_open();
    char bytes[8];

    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 0, "abc", 3), 3);
    obj_close(store);
    store = fixture_open();
    set_read_only(tiny, true);
    CU_ASSERT_EQUAL(do_io(store, OBJ_READ, INO, 0, bytes, 8), 3);
    CU_ASSERT_EQUAL(memcmp(bytes, "abc", 3), 0);
    CU_ASSERT_EQUAL(size_of(store, INO), 3);
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 0, "d", 1), -EROFS);
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO + 1, 0, "d", 1), -EROFS);
    CU_ASSERT_EQUAL(do_io(store, OBJ_TRUNCATE, INO, 0, NULL, 0), -EROFS);
    CU_ASSERT_EQUAL(do_io(store, OBJ_READ, INO + 1, 0, bytes, 8), 0);
    set_read_only(tiny, false);
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 1, "xyz", 3), 3);
    CU_ASSERT_EQUAL(do_io(store, OBJ_READ, INO, 0, bytes, 8), 4);
    CU_ASSERT_EQUAL(memcmp(bytes, "axyz", 4), 0);
    CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, INO, 0, NULL, 0), 0);
    obj_close(store);
}

static void test_full_device_concerns_one_operation(void)
{
    static char bytes[1 << 20];
    struct obj_config old = obj_fixture.config;
    struct obj_store *store;
    char tiny[300];
    uint64_t total, left;

    snprintf(tiny, sizeof(tiny), "%s/tiny", directory);
    if (!unit_tiny_fs_mount(tiny, "1536k"))
        return;
    obj_fixture.config.directory = tiny;
    store = fixture_open();
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 0, bytes, 1 << 20), 1 << 20);
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO + 1, 0, bytes, 1 << 20),
                    -ENOSPC);
    CU_ASSERT_EQUAL(do_io(store, OBJ_READ, INO, 0, bytes, 1 << 20), 1 << 20);
    CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, INO + 1, 0, NULL, 0), 0);
    CU_ASSERT_EQUAL(obj_space(store, &total, &left), 0);
    CU_ASSERT_EQUAL(total, 1536 << 10);
    CU_ASSERT(left < 1 << 20);
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO + 1, 0, bytes, 4096), 4096);
    CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, INO, 0, NULL, 0), 0);
    CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, INO + 1, 0, NULL, 0), 0);
    obj_close(store);
    read_only_device(tiny);
    obj_fixture.config = old;
    unit_tiny_fs_umount(tiny);
}

static int run_tests(const char *name)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_open_descriptors_are_bounded),
        UNIT_TEST(test_stores_share_the_descriptors),
        UNIT_TEST(test_a_file_in_use_is_registered_and_let_go),
        UNIT_TEST(test_want_of_descriptors_concerns_one_operation),
        UNIT_TEST(test_file_too_big_concerns_one_operation),
        UNIT_TEST(test_first_sync_covers_the_directory),
        UNIT_TEST(test_a_new_file_syncs_its_own_name),
        UNIT_TEST(test_a_failed_sync_leaves_the_directory_to_the_next),
        UNIT_TEST(test_many_syncs_are_one_until_that_fails),
        UNIT_TEST(test_registered_memory_moves_bytes),
        UNIT_TEST(test_refused_registration_is_no_error),
        UNIT_TEST(test_wait_fd_wakes_epoll),
        UNIT_TEST(test_open_names_the_cause),
        UNIT_TEST(test_a_removed_file_is_not_synced),
        UNIT_TEST(test_a_removed_directory_is_an_error),
        UNIT_TEST(test_each_failure_of_the_block_layer_is_eio),
        UNIT_TEST(test_many_removals_end),
        UNIT_TEST(test_lasting_failures_to_remove_are_logged),
        UNIT_TEST(test_full_device_concerns_one_operation),
    };

    return unit_run(name, tests, sizeof(tests) / sizeof(tests[0]));
}

static int run_refused(const char *name)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_threads_serve_where_io_uring_is_refused),
    };

    return unit_run(name, tests, sizeof(tests) / sizeof(tests[0]));
}

int main(void)
{
    int rc = run_through(&queue_threads, "threads instead", run_refused);

    return run_through_all(run_tests) | rc;
}
