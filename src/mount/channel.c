/* SPDX-License-Identifier: BSD-3-Clause */
#include "mount/channel.h"

#include "base/mountinfo.h"
#include "base/number.h"
#include "mount/twins.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

/* Read-ahead of absent files counts while it waits, though it takes no thread.
 * At this limit the kernel holds back that of all other files. */
#define MAX_BACKGROUND 512u
#define MINOR_MAX_PAGES 28u /* Linux 4.20: requests may be larger than this: */
#define OLD_REQUEST_PAGES 32u
#define MINOR_UNLOCKED 34u  /* Linux 5.14, which has commit 4f06dd92b5d0 */
#define MINOR_NO_COPIES 44u /* Linux 6.16: a page itself is written back */

static void save_init(const struct fuse_fs *fs, const struct request_slot *slot)
{
    struct state_head *head = fs->state->head;
    size_t len = least(requests_len(slot), sizeof(head->init));

    memcpy(head->init, slot->request, len);
    head->init_len = (uint32_t)len;
}

static void want_capabilities(void *ctx, struct fuse_conn_info *conn)
{
    struct fuse_fs *fs = ctx;
    unsigned want = FUSE_CAP_ATOMIC_O_TRUNC | FUSE_CAP_PARALLEL_DIROPS |
                    FUSE_CAP_AUTO_INVAL_DATA | FUSE_CAP_ASYNC_DIO |
                    FUSE_CAP_HANDLE_KILLPRIV | FUSE_CAP_DONT_MASK;
    unsigned refuse = FUSE_CAP_SPLICE_READ | FUSE_CAP_SPLICE_WRITE |
                      FUSE_CAP_SPLICE_MOVE | FUSE_CAP_WRITEBACK_CACHE |
                      FUSE_CAP_READDIRPLUS | FUSE_CAP_READDIRPLUS_AUTO;

    if (fs->behind != NULL)
        want |= FUSE_CAP_CACHE_SYMLINKS;
    conn->want &= ~refuse;
    conn->want |= want & conn->capable;
    conn->max_write = WORKER_IO_MAX;
    conn->max_read = WORKER_IO_MAX;
    conn->max_background = MAX_BACKGROUND;
    conn->time_gran = 1;
    if (conn->proto_minor < MINOR_MAX_PAGES)
        fs->appends.request_max = OLD_REQUEST_PAGES * (size_t)getpagesize();
    if (conn->proto_minor >= MINOR_NO_COPIES)
        twins_trust_drops(fs->twins);
    fs->writes_unlock_pages = conn->proto_minor >= MINOR_UNLOCKED;
    if (worker_self() != NULL)
        save_init(fs, worker_self()->slot);
}

static struct fuse_session *new_session(const char *options,
                                        const struct fuse_lowlevel_ops *ops,
                                        struct fuse_fs *fs)
{
    struct fuse_args args = FUSE_ARGS_INIT(0, NULL);
    struct fuse_session *fuse = NULL;

    if (options == NULL || fuse_opt_add_arg(&args, "capstan-fuse") != 0 ||
        fuse_opt_add_arg(&args, "-o") != 0 ||
        fuse_opt_add_arg(&args, options) != 0)
        mount_fail("mount", strerror(ENOMEM));
    else
        fuse = fuse_session_new(&args, ops, sizeof(*ops), fs);
    fuse_opt_free_args(&args);
    return fuse;
}

/* The kernel lets everybody open a device file, so those need the option `dev`.
 * Servers do not clear setuid bits at a write, so those need `suid`. A later
 * option overrides an earlier one. @return NULL without memory. */
static char *kernel_options(const struct mount_options *given)
{
    char *fsname = NULL, *options = NULL, *escaped = NULL;

    if (asprintf(&fsname, "fsname=" MOUNTINFO_SOURCE "%s", given->cluster) < 0)
        return NULL;
    if (fuse_opt_add_opt_escaped(&escaped, fsname) != 0 ||
        asprintf(&options, "%s,subtype=capstan,max_read=%u%s%s%s", escaped,
                 WORKER_IO_MAX,
                 geteuid() == 0 ? ",allow_other,nodev,nosuid" : "",
                 given->for_kernel != NULL ? "," : "",
                 given->for_kernel != NULL ? given->for_kernel : "") < 0)
        options = NULL;
    free(fsname);
    free(escaped);
    return options;
}

struct fuse_session *channel_mount(const struct mount_options *given)
{
    char *options = kernel_options(given);
    struct fuse_session *fuse =
        new_session(options, &(struct fuse_lowlevel_ops){.init = NULL}, NULL);

    free(options);
    if (fuse == NULL || fuse_session_mount(fuse, given->point) == 0)
        return fuse;
    mount_fail(given->point, "FUSE cannot mount it. The preload library needs no "
                             "FUSE: LD_PRELOAD=libcapstan_posix.so ls /capstan");
    fuse_session_destroy(fuse);
    return NULL;
}

struct fuse_session *channel_attach(struct fuse_fs *fs, int device)
{
    struct fuse_lowlevel_ops ops;
    struct fuse_session *fuse;
    char text[32];

    fs_ops(&ops);
    ops.init = want_capabilities;
    snprintf(text, sizeof(text), "max_read=%u", WORKER_IO_MAX);
    fuse = new_session(text, &ops, fs);
    snprintf(text, sizeof(text), "/dev/fd/%d", device);
    return fuse != NULL && fuse_session_mount(fuse, text) == 0 ? fuse : NULL;
}

/* The kernel refuses the answer with ENOENT, which libfuse ignores. */
void channel_resume(struct fuse_fs *fs)
{
    struct state_head *head = fs->state->head;

    if (head->init_len == 0)
        return;
    fuse_session_process_buf(
        fs->fuse, &(struct fuse_buf){.size = head->init_len, .mem = head->init});
}
