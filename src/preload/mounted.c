/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The library over a mount: the prefix is also a mount of the same cluster.
 *
 * The happy path: all paths and descriptors are the kernel's, so mappings,
 * locks, execution and direct system calls work as on any mount. The table of
 * descriptors only lists the files of that mount that are open for reading alone.
 * Once one of them proves busy, its reads go through the process's session, past
 * the mount. Writes never do: the kernel would append by an old size, and another
 * process's mapping would write old pages back over them.
 *
 * The mount goes on serving the files that it caches, and those that this
 * process has mapped or locked: it keeps their pages right, and knows whether
 * their locks still hold.
 *
 * Possible failure modes are:
 *
 * - The library cannot open a file: the mount serves it.
 *
 * - A descriptor is closed or changed by a call that is not wrapped. So each
 *   read first asks the kernel what the number stands for.
 */
#include "preload/preload.h"

#include "base/mountinfo.h"
#include "posix/attr.h"
#include "preload/real.h"

#include <capstan/cluster.h>
#include <capstan/tier.h>

#include <fcntl.h>
#include <stdlib.h>
#include <string.h>

/* A small file is read sooner by the mount than it is opened again. */
#define SMALL_CALLS_MAX 2u
#define LARGE_BYTES (1u << 20)
#define HANDED_SLOTS 65521u /* a prime */

enum mount_mode { MODE_UNKNOWN, MODE_CACHING, MODE_DIRECT };

static struct {
    bool is_prefix;
    unsigned major, minor;
    _Atomic(enum mount_mode) mode;
    /* By inode number. A collision only leaves another file to the mount. */
    atomic_bool is_handed_over[HANDED_SLOTS];
} mount;

bool px_is_over_mount(void)
{
    return mount.is_prefix;
}

/* A job's own cluster may hide the site's mount. */
static bool shows_our_cluster(const char *cluster_file)
{
    struct capstan_cluster ours, theirs;
    char *our_file = NULL, *their_file = NULL;
    bool is_same =
        capstan_cluster_identify(NULL, &ours, &our_file) == 0 &&
        capstan_cluster_identify(cluster_file, &theirs, &their_file) == 0 &&
        ours.digest == theirs.digest;

    free(our_file);
    free(their_file);
    return is_same;
}

bool px_mount_find(const char *prefix)
{
    struct mountinfo *info = malloc(sizeof(*info));
    size_t tag = strlen(MOUNTINFO_SOURCE);

    mount.is_prefix =
        info != NULL && mountinfo_find(prefix, info) &&
        strcmp(info->type, MOUNTINFO_CAPSTAN) == 0 &&
        strcmp(info->point, prefix) == 0 && strcmp(info->root, "/") == 0 &&
        strncmp(info->source, MOUNTINFO_SOURCE, tag) == 0 &&
        sscanf(info->device, "%u:%u", &mount.major, &mount.minor) == 2 &&
        shows_our_cluster(info->source + tag);
    free(info);
    return mount.is_prefix;
}

/* Return the inode of a regular file of the mount, or 0. Asks no daemon. */
static uint64_t ino_of(int fd)
{
    struct statx attr = {0};

    if (px_real()->statx(fd, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC,
                         STATX_TYPE | STATX_INO, &attr) != 0 ||
        attr.stx_dev_major != mount.major || attr.stx_dev_minor != mount.minor)
        return 0;
    return S_ISREG(attr.stx_mode) ? attr.stx_ino : 0;
}

static enum mount_mode mode_of(int fd)
{
    if (mount.mode == MODE_UNKNOWN)
        mount.mode = px_real()->fgetxattr(fd, ATTR_XATTR_DIRECT, NULL, 0) >= 0
                         ? MODE_DIRECT
                         : MODE_CACHING;
    return mount.mode;
}

void px_mount_opened(int fd, int flags)
{
    uint64_t ino;

    if (px_is_inside() || mount.mode == MODE_CACHING ||
        (flags & (O_PATH | O_DIRECTORY | O_ACCMODE)) != O_RDONLY)
        return;
    ino = ino_of(fd);
    if (ino != 0 && !px_is_borrowed())
        px_fd_list(fd, ino, flags);
}

/* True if the descriptor is as it was listed, and not handed over. */
static bool may_bypass(int fd, const struct px_open *open)
{
    return open->route != PX_BY_MOUNT &&
           !mount.is_handed_over[open->ino % HANDED_SLOTS] &&
           ino_of(fd) == open->ino &&
           (px_real()->fcntl(fd, F_GETFL) & (O_ACCMODE | O_PATH)) == O_RDONLY &&
           !px_is_borrowed() && mode_of(fd) != MODE_CACHING;
}

static enum px_route choose_route(struct px_open *open)
{
    struct capstan_file *file;
    bool is_sealed;

    if (px_enter_file(open, &file) != 0)
        return PX_BY_MOUNT;
    is_sealed = capstan_file_state(file) >= CAPSTAN_SEALED;
    px_leave();
    return is_sealed ? PX_BY_MOUNT : PX_BY_SESSION;
}

static bool is_bypassed(int fd, struct px_open *open, size_t len)
{
    if (open->route == PX_UNDECIDED && len < LARGE_BYTES &&
        open->small_calls++ < SMALL_CALLS_MAX)
        return false;
    if (!may_bypass(fd, open))
        return false;
    if (open->route == PX_UNDECIDED)
        open->route = choose_route(open);
    return open->route == PX_BY_SESSION;
}

struct px_open *px_get_for_io(int fd, size_t len)
{
    struct px_open *open = px_get_listed(fd);
    int saved_errno = errno;

    if (open != NULL && mount.is_prefix && !is_bypassed(fd, open, len)) {
        px_put(open);
        open = NULL;
    }
    errno = saved_errno;
    return open;
}

void px_mount_hand_over(int fd)
{
    uint64_t ino = mount.is_prefix && !px_is_inside() ? ino_of(fd) : 0;

    if (ino != 0)
        mount.is_handed_over[ino % HANDED_SLOTS] = true;
}

long px_mount_fstat(int fd, struct stat *attr)
{
    struct px_open *open = px_get_listed(fd);

    if (open == NULL)
        return 0;
    if (attr->st_blksize == ATTR_IO_DAEMON && attr->st_size >= LARGE_BYTES &&
        may_bypass(fd, open))
        attr->st_blksize = ATTR_IO_LIBRARY;
    px_put(open);
    return 0;
}
