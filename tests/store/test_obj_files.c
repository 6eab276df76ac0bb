/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * obj_files: the contract, and where files are, their storage, lists and cuts.
 */
#include "tests/store/obj_files_fixture.h"

static void test_object_is_a_file_at_its_documented_place(void)
{
    struct obj_store *store = fixture_open();
    char path[512];

    path_of(INO, path);
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 0, "a", 1), 1);
    CU_ASSERT_EQUAL(access(path, F_OK), 0);
    CU_ASSERT_PTR_NOT_NULL(strstr(path, "/00010000000002cd"));
    CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, INO, 0, NULL, 0), 0);
    CU_ASSERT_EQUAL(access(path, F_OK), -1);
    obj_close(store);
}

/* Without CAP_FOWNER root is to other users' files what a user is. */
static void set_is_owner_of_all(bool is_owner)
{
    struct __user_cap_header_struct head = {_LINUX_CAPABILITY_VERSION_3, 0};
    struct __user_cap_data_struct data[_LINUX_CAPABILITY_U32S_3];

    CU_ASSERT_EQUAL_FATAL(syscall(SYS_capget, &head, data), 0);
    data[0].effective &= ~(1u << CAP_FOWNER);
    if (is_owner)
        data[0].effective |= data[0].permitted & 1u << CAP_FOWNER;
    CU_ASSERT_EQUAL_FATAL(syscall(SYS_capset, &head, data), 0);
}

/* Only its owner may read a file without a change of its access time. */
static void test_another_users_file_is_used_all_the_same(void)
{
    struct obj_store *store = fixture_open();
    char path[512], byte = 0;
    bool is_given;

    path_of(INO, path);
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 0, "a", 1), 1);
    obj_close(store);
    is_given = chown(path, geteuid() + 1, (gid_t)-1) == 0; /* as root */
    if (is_given) {
        set_is_owner_of_all(false);
        CU_ASSERT_EQUAL(open(path, O_RDONLY | O_NOATIME), -1);
    } else {
        printf("left out: another owner, which needs root ... ");
    }
    store = fixture_open();
    CU_ASSERT_EQUAL(do_io(store, OBJ_READ, INO, 0, &byte, 1), 1);
    CU_ASSERT_EQUAL(byte, 'a');
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 0, "b", 1), 1);
    if (is_given)
        set_is_owner_of_all(true);
    CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, INO, 0, NULL, 0), 0);
    obj_close(store);
}

static void test_reading_makes_no_file(void)
{
    struct obj_store *store = fixture_open();
    char path[512], byte;

    path_of(INO, path);
    CU_ASSERT_EQUAL(do_io(store, OBJ_READ, INO, 0, &byte, 1), 0);
    CU_ASSERT_EQUAL(do_io(store, OBJ_SYNC, INO, 0, NULL, 0), 0);
    CU_ASSERT_EQUAL(do_io(store, OBJ_TRUNCATE, INO, 0, NULL, 0), 0);
    CU_ASSERT_EQUAL(access(path, F_OK), -1);
    obj_close(store);
}

/* On a file system that cannot, nothing may be said to be there. */
static void test_storage_is_there_after_an_allocation(void)
{
    struct obj_store *store = fixture_open();
    struct stat st;
    char path[512];
    int64_t rc;

    path_of(INO, path);
    rc = do_io(store, OBJ_ALLOCATE, INO, 0, NULL, 1 << 20);
    CU_ASSERT(rc == 0 || rc == -EOPNOTSUPP);
    CU_ASSERT_EQUAL(stat(path, &st), 0);
    CU_ASSERT_EQUAL(st.st_size, 0);
    if (rc == 0)
        CU_ASSERT(st.st_blocks * 512 >= 1 << 20);
    CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, INO, 0, NULL, 0), 0);
    obj_close(store);
}

/* And for nothing else: a sparse file stays sparse. */
static void test_storage_is_there_for_the_part_alone(void)
{
    struct obj_store *store = fixture_open();
    struct stat st;
    char path[512];
    int64_t rc;

    path_of(INO, path);
    rc = do_io(store, OBJ_ALLOCATE, INO, 64 << 20, NULL, 1 << 20);
    CU_ASSERT(rc == 0 || rc == -EOPNOTSUPP);
    CU_ASSERT_EQUAL(stat(path, &st), 0);
    if (rc == 0)
        CU_ASSERT(st.st_blocks * 512 >= 1 << 20);
    CU_ASSERT(st.st_blocks * 512 < 8 << 20);
    CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, INO, 0, NULL, 0), 0);
    obj_close(store);
}

static void ended(struct obj_io *io)
{
    CU_ASSERT(io->result <= 0);
}

static struct obj_range reserved_from(struct obj_store *store, uint64_t offset)
{
    struct obj_io io = {.verb = OBJ_STAT,
                        .ino = INO,
                        .offset = offset,
                        .finds_reserved = true,
                        .done = ended};

    obj_submit(store, &io);
    drain_to(store, 0);
    return io.reserved_out;
}

/* Behind more extents than one call lists, and beyond the end. */
static void test_reserved_ranges_are_found(void)
{
    const uint64_t mib = 1 << 20;
    struct obj_store *store = fixture_open();
    struct obj_range range;
    struct statfs system;
    char path[512], byte = 1;

    for (uint64_t i = 0; i < 2 * EXTENTS; i++)
        CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, i * mib, &byte, 1), 1);
    CU_ASSERT_EQUAL(do_io(store, OBJ_TRUNCATE, INO, 300 * mib, NULL, 0), 0);
    CU_ASSERT_EQUAL(do_io(store, OBJ_SYNC, INO, 0, NULL, 0), 0);
    path_of(INO, path);
    CU_ASSERT_EQUAL(statfs(path, &system), 0);
    if (system.f_type == EXT4_SUPER_MAGIC) {
        CU_ASSERT_EQUAL(reserved_from(store, 0).to, 0);
        CU_ASSERT_EQUAL(do_io(store, OBJ_ALLOCATE, INO, 200 * mib, NULL, mib),
                        0);
        CU_ASSERT_EQUAL(do_io(store, OBJ_ALLOCATE, INO, 400 * mib, NULL, mib),
                        0);
        range = reserved_from(store, 0);
        CU_ASSERT(range.from == 200 * mib && range.to == 201 * mib);
        range = reserved_from(store, range.to);
        CU_ASSERT(range.from == 400 * mib && range.to == 401 * mib);
        CU_ASSERT_EQUAL(reserved_from(store, range.to).to, 0);
    } else {
        printf("left out: the directory is not on ext4 ... ");
    }
    CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, INO, 0, NULL, 0), 0);
    obj_close(store);
}

static int64_t allocate_with_spare(struct obj_store *store, size_t length,
                                   uint64_t spare)
{
    struct obj_io io = {.verb = OBJ_ALLOCATE,
                        .ino = INO,
                        .length = length,
                        .spare = spare,
                        .done = ended};

    obj_submit(store, &io);
    drain_to(store, 0);
    return io.result;
}

/* What is to be left over counts, unless the file has all that it wants. */
static void test_an_allocation_leaves_room(void)
{
    struct obj_store *store = fixture_open();
    uint64_t total, left;

    CU_ASSERT_EQUAL(obj_space(store, &total, &left), 0);
    CU_ASSERT_EQUAL(allocate_with_spare(store, 1 << 20, total), -ENOSPC);
    CU_ASSERT_EQUAL(do_io(store, OBJ_ALLOCATE, INO, 0, NULL, 1 << 20), 0);
    CU_ASSERT_EQUAL(allocate_with_spare(store, 1 << 20, total), 0);
    CU_ASSERT_EQUAL(allocate_with_spare(store, 2 << 20, total), -ENOSPC);
    CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, INO, 0, NULL, 0), 0);
    obj_close(store);
}

/* A file that somebody puts there behind our back shows that nobody looks. */
static void test_a_fresh_number_is_not_looked_for(void)
{
    struct obj_store *store = fixture_open();
    char path[512], bytes[2];
    int fd;

    obj_fresh(store, INO);
    path_of(INO, path);
    fd = open(path, O_WRONLY | O_CREAT, 0600);
    CU_ASSERT_EQUAL(write(fd, "zz", 2), 2);
    close(fd);
    CU_ASSERT_EQUAL(do_io(store, OBJ_READ, INO, 0, bytes, 2), 0);
    CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, INO, 0, NULL, 0), 0);
    CU_ASSERT_EQUAL(access(path, F_OK), 0);
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 0, "a", 1), 1);
    CU_ASSERT_EQUAL(do_io(store, OBJ_READ, INO, 0, bytes, 2), 2);
    CU_ASSERT_EQUAL(memcmp(bytes, "az", 2), 0);
    CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, INO, 0, NULL, 0), 0);
    CU_ASSERT_EQUAL(access(path, F_OK), -1);
    obj_close(store);
}

static uint64_t next_in_shard(uint64_t ino)
{
    unsigned shard = file_shard(ino);

    while (file_shard(++ino) != shard)
        ;
    return ino;
}

/* The next two of INO's shard. @return how many there were. */
static unsigned list_two(struct obj_store *store, uint64_t after,
                         uint64_t inos[2])
{
    unsigned count = 0;

    CU_ASSERT_EQUAL(
        obj_list(store, file_shard(INO), false, after, inos, 2, &count), 0);
    return count;
}

static bool keeps_lists(struct obj_store *store)
{
    for (unsigned i = 0; i < LISTING_SHARDS; i++)
        if (store_of(store)->listing.kept[i].used > 0)
            return true;
    return false;
}

/* A file that somebody puts there shows when a directory is read. */
static void test_a_walk_reads_a_directory_once(void)
{
    struct obj_store *store = fixture_open();
    uint64_t second = next_in_shard(INO), third = next_in_shard(second);
    uint64_t fourth = next_in_shard(third), inos[2];
    char path[512];

    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 0, "a", 1), 1);
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, second, 0, "a", 1), 1);
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, third, 0, "a", 1), 1);
    CU_ASSERT_EQUAL(list_two(store, 0, inos), 2);
    path_of(fourth, path);
    CU_ASSERT_EQUAL(mknod(path, S_IFREG | 0600, 0), 0);
    CU_ASSERT(keeps_lists(store));
    CU_ASSERT_EQUAL(list_two(store, second, inos), 1);
    CU_ASSERT(!keeps_lists(store));
    CU_ASSERT_EQUAL(list_two(store, 0, inos), 2);
    CU_ASSERT_EQUAL(list_two(store, second, inos), 2);
    CU_ASSERT_EQUAL(inos[1], fourth);
    for (uint64_t ino = INO; ino <= fourth; ino = next_in_shard(ino))
        CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, ino, 0, NULL, 0), 0);
    obj_close(store);
}

/* A number that there is no memory for is found in the directory. */
static void test_lists_survive_failing_allocations(void)
{
    enum { N = 48 }; /* that mem_reserve() has room for at first */
    struct obj_store *store = fixture_open();
    uint64_t ino = INO, inos[2];
    unsigned count;

    for (unsigned i = 0; i < N; i++, ino = next_in_shard(ino))
        CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, ino, 0, "a", 1), 1);
    mem_fault_set(0);
    CU_ASSERT_EQUAL(obj_list(store, file_shard(INO), false, 0, inos, 2, &count),
                    -ENOMEM);
    CU_ASSERT(!keeps_lists(store));
    CU_ASSERT_EQUAL(list_two(store, 0, inos), 2);
    mem_fault_set(0);
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, ino, 0, "a", 1), 1);
    mem_fault_set(-1);
    CU_ASSERT(!keeps_lists(store));
    CU_ASSERT_EQUAL(list_two(store, ino - 1, inos), 1);
    CU_ASSERT_EQUAL(inos[0], ino);
    for (uint64_t last = ino, at = INO; at <= last; at = next_in_shard(at))
        CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, at, 0, NULL, 0), 0);
    obj_close(store);
}

/* The owner goes on meanwhile, but not with this object. */
static void test_a_large_cut_is_not_waited_for(void)
{
    static char bytes[2 * CUT_MAX];
    struct obj_store *store = fixture_open();
    struct obj_io ios[] = {
        {.verb = OBJ_TRUNCATE, .offset = 5, .mtime_ns = 1000000007},
        {.verb = OBJ_STAT},
        {.verb = OBJ_WRITE, .offset = 9, .memory = "a", .length = 1},
    };
    struct file *file;

    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 0, bytes, sizeof(bytes)),
                    sizeof(bytes));
    cuts_waited_for = 0;
    for (unsigned i = 0; i < 3; i++) {
        ios[i].ino = INO;
        ios[i].done = note_end;
        ios[i].result = -1234;
        obj_submit(store, &ios[i]);
    }
    obj_poll(store);
    file = file_table_find(&store_of(store)->table, INO, 0);
    CU_ASSERT(ios[0].result == 0 || file->running == 1);
    drain_to(store, 0);
    CU_ASSERT_EQUAL(cuts_waited_for, 0);
    CU_ASSERT_EQUAL(ios[0].result, 0);
    CU_ASSERT_EQUAL(ios[1].size_out, 5);
    CU_ASSERT_EQUAL(ios[1].mtime_ns_out, 1000000007);
    CU_ASSERT_EQUAL(size_of(store, INO), 10);
    CU_ASSERT_EQUAL(do_io(store, OBJ_TRUNCATE, INO, 3, NULL, 0), 0);
    CU_ASSERT_EQUAL(do_io(store, OBJ_TRUNCATE, INO, 1 << 20, NULL, 0), 0);
    CU_ASSERT_EQUAL(cuts_waited_for, 2);
    CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, INO, 0, NULL, 0), 0);
    obj_close(store);
}

/* Nor one that frees what was allocated behind the end. */
static void test_allocated_storage_counts_as_cut(void)
{
    struct obj_store *store = fixture_open();

    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 0, "abc", 3), 3);
    CU_ASSERT_EQUAL(do_io(store, OBJ_ALLOCATE, INO, 0, NULL, 1 << 20), 0);
    cuts_waited_for = 0;
    CU_ASSERT_EQUAL(do_io(store, OBJ_TRUNCATE, INO, 0, NULL, 0), 0);
    CU_ASSERT_EQUAL(cuts_waited_for, 0);
    CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, INO, 0, NULL, 0), 0);
    obj_close(store);
}

/* Without a device there is nothing to wait for: no ring. */
static void test_memory_is_copied_at_once(void)
{
    static char bytes[100000], back[100000];
    struct obj_config old = obj_fixture.config;
    char path[] = "/dev/shm/capstan-test-XXXXXX";
    struct obj_store *store;

    if (mkdtemp(path) == NULL)
        return;
    obj_fixture.config.directory = path;
    store = fixture_open();
    for (size_t i = 0; i < sizeof(bytes); i++)
        bytes[i] = (char)(i % 251);
    CU_ASSERT_EQUAL(((struct files_store *)store)->is_memory,
                    is_in_memory(((struct files_store *)store)->dir_fd));
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 7, bytes, sizeof(bytes)),
                    sizeof(bytes));
    CU_ASSERT_EQUAL(do_io(store, OBJ_READ, INO, 7, back, sizeof(back)),
                    sizeof(back));
    CU_ASSERT_EQUAL(memcmp(bytes, back, sizeof(back)), 0);
    CU_ASSERT_EQUAL(do_io(store, OBJ_READ, INO, 99999, back, 4096), 8);
    CU_ASSERT_EQUAL(do_io(store, OBJ_READ, INO, 1 << 20, back, 4096), 0);
    CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, INO, 0, NULL, 0), 0);
    obj_close(store);
    obj_fixture.config = old;
    unit_tempdir_remove(path);
}

/* Writes that nobody will read go past the page cache, and others wait for them. */
static void test_unread_writes_run_apart(void)
{
    struct obj_store *store = fixture_open();
    char *bytes = mem_pages(3 * LARGE_WRITE),
         *back = mem_pages(3 * LARGE_WRITE);
    struct obj_io ios[3];
    struct file *file;

    for (size_t i = 0; i < 3 * LARGE_WRITE; i++)
        bytes[i] = (char)(i % 251);
    for (unsigned i = 0; i < 3; i++) {
        ios[i] = (struct obj_io){.verb = OBJ_WRITE,
                                 .is_unread = i != 1,
                                 .ino = INO,
                                 .offset = i * LARGE_WRITE,
                                 .length = LARGE_WRITE,
                                 .memory = bytes + i * LARGE_WRITE,
                                 .done = note_end};
        obj_submit(store, &ios[i]);
    }
    while (obj_pending(store) > 0) {
        obj_poll(store);
        file = file_table_find(&store_of(store)->table, INO, 0);
        CU_ASSERT(!file->skips_cache || file->running <= 1);
    }
    for (unsigned i = 0; i < 3; i++)
        CU_ASSERT_EQUAL(ios[i].result, LARGE_WRITE);
    CU_ASSERT_EQUAL(do_io(store, OBJ_READ, INO, 0, back, 3 * LARGE_WRITE),
                    3 * LARGE_WRITE);
    CU_ASSERT_EQUAL(memcmp(bytes, back, 3 * LARGE_WRITE), 0);
    CU_ASSERT(verb_skips_cache(store_of(store), &ios[0]) ||
              !store_of(store)->has_direct);
    CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, INO, 0, NULL, 0), 0);
    obj_close(store);
    free(back);
    free(bytes);
}

static void test_large_writes_begin_their_write_back(void)
{
    struct obj_store *store = fixture_open();
    struct files_store *files = store_of(store);
    char *bytes = mem_calloc(1, LARGE_WRITE);

    for (uint64_t at = 0; at < WRITE_BACK_BYTES; at += LARGE_WRITE) {
        CU_ASSERT_EQUAL(files->write_back.ino, 0);
        CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, at, bytes, LARGE_WRITE),
                        LARGE_WRITE);
    }
    CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, INO, 0, NULL, 0), 0);
    drain_to(store, 0);
    CU_ASSERT_EQUAL(files->write_back.ino, files->is_memory ? 0 : INO);
    CU_ASSERT_PTR_NULL(files->write_back.done);
    obj_close(store);
    free(bytes);
}

static int run_tests(const char *name)
{
    static const struct unit_test tests[] = {
        OBJ_CONTRACT,
        UNIT_TEST(test_pages_list_what_is_there),
        UNIT_TEST(test_memory_is_copied_at_once),
        UNIT_TEST(test_object_is_a_file_at_its_documented_place),
        UNIT_TEST(test_another_users_file_is_used_all_the_same),
        UNIT_TEST(test_reading_makes_no_file),
        UNIT_TEST(test_storage_is_there_after_an_allocation),
        UNIT_TEST(test_storage_is_there_for_the_part_alone),
        UNIT_TEST(test_reserved_ranges_are_found),
        UNIT_TEST(test_an_allocation_leaves_room),
        UNIT_TEST(test_a_fresh_number_is_not_looked_for),
        UNIT_TEST(test_a_walk_reads_a_directory_once),
        UNIT_TEST(test_lists_survive_failing_allocations),
        UNIT_TEST(test_a_large_cut_is_not_waited_for),
        UNIT_TEST(test_allocated_storage_counts_as_cut),
        UNIT_TEST(test_unread_writes_run_apart),
        UNIT_TEST(test_large_writes_begin_their_write_back),
    };

    return unit_run(name, tests, sizeof(tests) / sizeof(tests[0]));
}

int main(void)
{
    return run_through_all(run_tests);
}
