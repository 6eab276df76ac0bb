/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A device's queue of asynchronous system calls on files. Two drivers:
 * queue_uring, and for machines that refuse io_uring queue_threads, a few
 * threads that make the calls.
 *
 * add() prepares one task, send() starts all that are prepared, reap() calls
 * back for those that have ended.
 *
 * Units    bytes. A tag is any number that names the task to its owner.
 * Threads  one owner thread; no call waits for the device.
 * Failure  add() cannot fail while fewer than `depth` tasks are prepared or
 *          under way.
 */
#ifndef CAPSTAN_STORE_QUEUE_H
#define CAPSTAN_STORE_QUEUE_H

#include <stddef.h>
#include <stdint.h>

enum task_kind {
    TASK_READ,       /* at most 2 GiB - 4 KiB, as WRITE */
    TASK_WRITE,      /* registered memory goes the fast way, as with READ */
    TASK_SYNC,       /* a file's bytes and length, or a directory's entries */
    TASK_SYNC_ALL,   /* the file system of the directory `fd` */
    TASK_ALLOCATE,   /* the file keeps its size */
    TASK_WRITE_BACK, /* begin to write the file's dirty pages */
    TASK_OPEN,     /* a file below the directory `fd`. result: its descriptor */
    TASK_UNLINK,   /* a file below the directory `fd` */
    TASK_TRUNCATE, /* to `offset` bytes */
};

/*
 * One system call. add() copies it, but not what `memory` and `path` point to.
 */
struct task {
    enum task_kind kind;
    int fd;      /* READ, WRITE: or QUEUE_FILE(place) if it was registered */
    int file_fd; /* SYNC_ALL: one of the files that it is for */
    int open_flags;
    bool is_durable; /* WRITE: ends when the device has it for good */
    bool is_direct;  /* READ: past the page cache */
    bool is_first;   /* SYNC: the next task, a SYNC too, is added at once. It
                        begins when this one has succeeded, and else ends with
                        -ECANCELED. */
    uint64_t offset;
    size_t length;
    void *memory;
    const char *path;
    uint64_t tag;
};

/** The value of task.fd for a descriptor that is registered at this place. */
#define QUEUE_FILE(place) (-2 - (int)(place))

/** Callback for a finished task: result is the system call's, or -errno. */
typedef void queue_end_fn(void *ctx, uint64_t tag, int result);

struct queue {
    const struct queue_driver *driver;
};

struct queue_driver {
    /**
     * Open a queue.
     *
     * @param memory  to register, or NULL; borrowed until destroy(). If the
     *                kernel refuses (RLIMIT_MEMLOCK), all works without.
     * @return 0 or -errno: the kernel refuses.
     */
    int (*create)(unsigned depth, void *memory, size_t memory_size,
                  struct queue **queue_out);

    /** Destroy the queue. No task may be running. */
    void (*destroy)(struct queue *queue);

    /**
     * Create the table of registered files. @return its size: nplaces, or 0.
     */
    unsigned (*places)(struct queue *queue, unsigned nplaces);

    /**
     * Register a descriptor at a place in that table, or free the place (-1).
     * The file stays open until then. @return false if the place is unchanged.
     */
    bool (*place)(struct queue *queue, unsigned place, int fd);

    void (*add)(struct queue *queue, const struct task *task);

    /** Return the number of tasks that are prepared and not yet sent. */
    unsigned (*unsent)(const struct queue *queue);

    /** Submit the prepared tasks. @return how many, or -EAGAIN: try later. */
    int (*send)(struct queue *queue);

    /** Call back for tasks that have ended; fn may add new ones. What is left
     *  for the next call keeps wait_fd() readable. */
    void (*reap)(struct queue *queue, queue_end_fn *fn, void *ctx);

    /** Return a descriptor that is readable when a task has ended. */
    int (*wait_fd)(const struct queue *queue);
};

extern const struct queue_driver queue_uring;
extern const struct queue_driver queue_threads;

/** Run a task's system call synchronously. @return as queue_end_fn's result. */
int task_run(const struct task *task);

#endif
