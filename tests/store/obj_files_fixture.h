/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * obj_files, with transfers cut so short that they resume and cuts that count as
 * large soon. Tests run through io_uring, through that of a kernel that cannot
 * unlink, and through threads.
 */
#ifndef TESTS_STORE_OBJ_FILES_FIXTURE_H
#define TESTS_STORE_OBJ_FILES_FIXTURE_H

#include <unistd.h>

#define TRANSFER_MAX ((size_t)3001)
#define CUT_MAX ((uint64_t)20000)
static unsigned cuts_waited_for; /* by the store's owner */
#define ftruncate(fd, length) (cuts_waited_for++, ftruncate(fd, length))
#include "store/files/reserved.c"
#include "store/files/verbs.c"
#undef ftruncate

#include "base/syncfs.h"
#define syncfs_pays(files) ((files) >= 8) /* however busy the machine is */
#include "store/files/group_sync.c"
#include "store/files/obj_files.c"

static int lacking = -1; /* an operation that the kernel has not */
#define KERNEL_KNOWS(probe, operation)                                         \
    ((int)(operation) != lacking && io_uring_opcode_supported(probe, operation))
#include "store/files/queue_uring.c"

#include "base/pool.h"
#include "tests/store/obj_contract.h"

#include <dirent.h>
#include <linux/capability.h>
#include <poll.h>
#include <signal.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/syscall.h>
#include <sys/uio.h>

#define INO 0x00010000000002cdull

struct obj_fixture obj_fixture;
static char directory[256];

static inline void note_end(struct obj_io *io)
{
}

static inline void path_of(uint64_t ino, char path[512])
{
    snprintf(path, 512, "%s/objects/%02x/%016llx", directory, file_shard(ino),
             (unsigned long long)ino);
}

/* Run through a queue, in a directory of its own. */
static inline int run_through(const struct queue_driver *queue,
                              const char *name, int (*run)(const char *name))
{
    struct obj_store *store;
    int rc;

    unit_tempdir_make(directory);
    obj_fixture = (struct obj_fixture){
        .driver = &obj_files,
        .config = {.directory = directory, .queue_depth = 32, .queue = queue},
        .rounds = 100,
    };
    rc = obj_open(&obj_files, &obj_fixture.config, &store);
    if (rc == 0) {
        obj_close(store);
        rc = run(name);
    } else {
        printf("left out: %s: %s\n", name, strerror(-rc));
        rc = queue == &queue_uring ? 0 : EXIT_FAILURE;
    }
    unit_tempdir_remove(directory);
    return rc;
}

static inline int run_through_all(int (*run)(const char *name))
{
    int rc = run_through(&queue_threads, "threads", run);

    rc |= run_through(&queue_uring, "io_uring", run);
    lacking = IORING_OP_UNLINKAT;
    return run_through(&queue_uring, "io_uring without unlinkat", run) | rc;
}

#endif
