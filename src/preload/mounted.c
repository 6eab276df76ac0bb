/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The library over a mount: the prefix shows the same cluster already, or one of its
 * directories. Its paths and descriptors are then the kernel's, so they mean the same
 * as without the library. A large pread(2) of a large file goes past the mount while it
 * allows that (ATTR_BYPASS), which saves copies. read(2) never does: only the kernel can
 * move an offset that other processes may share.
 *
 * Possible failure modes are: a container lacks the mount's cluster file, or cannot load
 * libcapstan. The mount then counts as one of the same cluster. If the library fails to
 * read, the mount does.
 */
#include "preload/preload.h"

#include "base/clock.h"
#include "base/mountinfo.h"
#include "posix/attr.h"
#include "preload/real.h"

#include <capstan/cluster.h>

#include <fcntl.h>
#include <stdlib.h>
#include <string.h>

#define READ_MIN (16u << 10)
#define FILE_MIN (4u << 20)
#define CREDIT_BYTES (2 << 20)

static bool is_over_mount;
static atomic_bool
    has_cluster; /* our session would be one of the mount's cluster */
static unsigned mount_major, mount_minor;

/* A job's own cluster may hide the site's mount. */
static bool is_another_cluster(const char *cluster_file)
{
    struct capstan_cluster ours, theirs;
    char *our_file = NULL, *their_file = NULL;
    bool is_another =
        px_client_load() == NULL &&
        capstan_cluster_identify(px_cluster_file(), &ours, &our_file) == 0 &&
        capstan_cluster_identify(cluster_file, &theirs, &their_file) == 0 &&
        ours.digest != theirs.digest;

    has_cluster = our_file != NULL && !is_another;
    free(our_file);
    free(their_file);
    return is_another;
}

bool px_mount_find(const char *prefix)
{
    struct mountinfo *info = malloc(sizeof(*info));
    size_t tag = strlen(MOUNTINFO_SOURCE);

    is_over_mount =
        info != NULL && mountinfo_find(prefix, info) &&
        strcmp(info->type, MOUNTINFO_CAPSTAN) == 0 &&
        strncmp(info->source, MOUNTINFO_SOURCE, tag) == 0 &&
        sscanf(info->device, "%u:%u", &mount_major, &mount_minor) == 2 &&
        !is_another_cluster(info->source + tag);
    free(info);
    return is_over_mount;
}

/* Another cluster may have been mounted since the program's start. */
static bool is_our_cluster(uint64_t digest)
{
    struct capstan_cluster ours = {.digest = ~digest};
    struct capstan_session *session;

    if (px_enter(&session) == 0) {
        capstan_session_cluster(session, &ours);
        px_leave();
    }
    has_cluster = ours.digest == digest;
    return ours.digest == digest;
}

static bool may_bypass(int fd, struct px_open *open, size_t len)
{
    uint64_t now = clock_now(clock_real()), word;

    if (now < open->refusal_ns)
        return false;
    if (atomic_fetch_sub(&open->credit, (int64_t)len) >= (int64_t)len &&
        now < open->bypass_ns)
        return true;
    word =
        (uint64_t)(CREDIT_BYTES - atomic_exchange(&open->credit, CREDIT_BYTES));
    if (px_real()->ioctl(fd, ATTR_BYPASS, &word) != 0 ||
        !is_our_cluster(word)) {
        open->refusal_ns = now + ATTR_BYPASS_NS;
        return false;
    }
    open->bypass_ns = now + ATTR_BYPASS_NS;
    return true;
}

/* The entry of a large file on the mount; NULL for any other descriptor. */
static struct px_open *get_large(int fd)
{
    struct statx attr = {0};

    if (has_cluster && fd < PX_FDS_MAX && !px_is_inside() &&
        px_real()->statx(fd, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC,
                         STATX_BASIC_STATS, &attr) == 0 &&
        attr.stx_dev_major == mount_major &&
        attr.stx_dev_minor == mount_minor && S_ISREG(attr.stx_mode) &&
        attr.stx_size >= FILE_MIN && !px_is_borrowed())
        return px_get_mounted(fd, attr.stx_ino);
    return NULL;
}

int px_kernel_advise(int fd, off_t at, off_t len, int advice)
{
    int saved_errno = errno;
    struct px_open *open = advice == POSIX_FADV_WILLNEED ? get_large(fd) : NULL;

    if (open != NULL) {
        open->refusal_ns = UINT64_MAX;
        px_put(open);
    }
    errno = saved_errno;
    return px_real()->posix_fadvise(fd, at, len, advice);
}

ssize_t px_kernel_pread(int fd, void *data, size_t len, off_t at)
{
    int saved_errno = errno;
    struct px_open *open =
        is_over_mount && at >= 0 && len >= READ_MIN && len <= PX_IO_MAX
            ? get_large(fd)
            : NULL;
    long rc = -EAGAIN;

    if (open != NULL && may_bypass(fd, open, len) &&
        (rc = px_pread(open, data, len, at)) < 0)
        open->refusal_ns = UINT64_MAX;
    if (rc < 0)
        rc = px_code(px_real()->pread(fd, data, len, at));
    if (open != NULL)
        px_put(open);
    errno = rc < 0 ? (int)-rc : saved_errno;
    return rc < 0 ? -1 : rc;
}
