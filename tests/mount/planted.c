/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Faults for the model of mappings to find. This is linked into a copy of the mount's
 * daemon, and the variable PLANTED names one. "delays", "slow" and "late-pages" are no
 * faults, but a busy machine, "dies-raising" is a crash, and "stops" prepares one.
 */
#include "mount/coherence.h"
#include "mount/flush.h"
#include "mount/read.h"
#include "mount/twins.h"

#include <capstan/mount.h>

#include <linux/fuse.h>
#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define DELAY_MAX_US 12000
#define SLOW_REQUEST_US 40000
#define SLOW_WRITE_BACK_US 200000
#define LATE_PAGE_US 600000

/* With the linker's --wrap, calls from other files go to __wrap_NAME. */
#define WRAP(name) typeof(name) __real_##name, __wrap_##name

WRAP(flush_file);
WRAP(coherence_step);
WRAP(twins_refresh);
WRAP(twins_end_read);
WRAP(notify_drop);
WRAP(notify_raise);
WRAP(fs_read);
WRAP(fuse_reply_write);
WRAP(fuse_session_receive_buf);
WRAP(capstan_file_writev_back);
WRAP(capstan_session_on_request);
WRAP(fuse_reply_attr);
WRAP(fuse_reply_open);

static bool is_planted(const char *fault)
{
    const char *planted = getenv("PLANTED");

    return planted != NULL && strcmp(planted, fault) == 0;
}

/* An unlock does not write the mapped pages. */
int __wrap_flush_file(struct fuse_fs *fs, uint64_t ino)
{
    return is_planted("no-flush") ? 0 : __real_flush_file(fs, ino);
}

/* "own-drops": the kernel takes each new time, and so drops pages that only it has
 * changed. "early-size": stat(2) shows the size of a write before the kernel has it. */
struct coherence_work __wrap_coherence_step(struct coherence *state,
                                            const struct coherence_event *event)
{
    struct coherence_event told = *event;

    if (is_planted("own-drops") && told.kind <= ON_USE)
        told.has_twins = false;
    if (is_planted("early-size") && told.kind == ON_STAT &&
        told.size <= state->size)
        told.kind = ON_LOOKUP;
    return __real_coherence_step(state, &told);
}

/* Pages stay after another node's change. */
void __wrap_twins_refresh(struct twins *twins, uint64_t ino, bool has_changed,
                          uint64_t padded, struct capstan_file *handle)
{
    __real_twins_refresh(twins, ino, has_changed && !is_planted("no-compare"),
                         padded, handle);
}

/* A page gets no twin. */
bool __wrap_twins_end_read(struct twins *twins, struct twin_io *io,
                           const struct page_bytes *pages, char *buffer,
                           size_t done, uint64_t limit)
{
    return __real_twins_end_read(
        twins, io, pages, is_planted("no-twins") ? NULL : buffer, done, limit);
}

static void delay(void)
{
    if (is_planted("delays") || is_planted("early-size"))
        usleep((useconds_t)(random() % DELAY_MAX_US));
}

void __wrap_notify_drop(struct fuse_session *fuse, uint64_t ino,
                        struct byte_range range)
{
    delay();
    __real_notify_drop(fuse, ino, range);
}

/* A job dies if it can remove the file PLANTED_ONCE, after other threads have run. */
void __wrap_notify_raise(struct fuse_session *fuse, uint64_t ino, uint64_t size)
{
    const char *once = getenv("PLANTED_ONCE");

    if (is_planted("dies-raising") && worker_self() == NULL && once != NULL &&
        unlink(once) == 0) {
        usleep(SLOW_WRITE_BACK_US);
        raise(SIGKILL);
    }
    delay();
    __real_notify_raise(fuse, ino, size);
    delay();
}

/* Each request that a change sends, and its answer, take a byte off the file PLANTED_ONCE.
 * If that is empty, the daemon removes it and stops. */
static void count_down(void)
{
    const char *once = getenv("PLANTED_ONCE");
    const struct fuse_in_header *in;
    struct stat attr;

    if (!is_planted("stops") || once == NULL || worker_self() == NULL)
        return;
    in = (const void *)worker_self()->slot->request;
    if (in->len == 0 ||
        (in->opcode != FUSE_WRITE && in->opcode != FUSE_SETATTR &&
         in->opcode != FUSE_OPEN && in->opcode != FUSE_SETXATTR) ||
        stat(once, &attr) != 0)
        return;
    if (attr.st_size > 0)
        (void)!truncate(once, attr.st_size - 1);
    else if (unlink(once) == 0)
        raise(SIGSTOP);
}

static thread_local void (*on_request)(void);

static void ask_counting(void)
{
    count_down();
    (on_request != NULL ? on_request : worker_busy)();
}

void __wrap_capstan_session_on_request(struct capstan_session *session,
                                       void (*will_ask)(void))
{
    on_request = will_ask;
    __real_capstan_session_on_request(session, ask_counting);
}

int __wrap_fuse_reply_attr(fuse_req_t req, const struct stat *attr, double sec)
{
    count_down();
    return __real_fuse_reply_attr(req, attr, sec);
}

int __wrap_fuse_reply_open(fuse_req_t req, const struct fuse_file_info *info)
{
    count_down();
    return __real_fuse_reply_open(req, info);
}

/* The kernel takes the size of a write only after this. */
int __wrap_fuse_reply_write(fuse_req_t req, size_t count)
{
    count_down();
    if (fuse_req_ctx(req)->pid != 0) /* no write-back */
        delay();
    return __real_fuse_reply_write(req, count);
}

/* A read past the cache pins its buffer meanwhile. */
void __wrap_fs_read(fuse_req_t req, const struct file_read *asked)
{
    if (!asked->is_for_pages) {
        delay();
    } else if (is_planted("late-pages")) {
        worker_busy();
        usleep(LATE_PAGE_US);
    }
    __real_fs_read(req, asked);
}

/* A program that stores into the page again holds its lock meanwhile. */
int __wrap_capstan_file_writev_back(struct capstan_file *file,
                                    const struct capstan_run *runs,
                                    size_t count)
{
    if (is_planted("slow"))
        usleep(SLOW_WRITE_BACK_US);
    if (is_planted("late-pages"))
        usleep(LATE_PAGE_US);
    return __real_capstan_file_writev_back(file, runs, count);
}

/* Requests lie in the kernel's queue, as during a restart. */
int __wrap_fuse_session_receive_buf(struct fuse_session *fuse,
                                    struct fuse_buf *buf)
{
    struct pollfd device = {.fd = fuse_session_fd(fuse), .events = POLLIN};

    while (is_planted("slow") && poll(&device, 1, -1) > 0) {
        usleep(SLOW_REQUEST_US);
        if (poll(&device, 1, 0) > 0)
            break;
    }
    return __real_fuse_session_receive_buf(fuse, buf);
}
