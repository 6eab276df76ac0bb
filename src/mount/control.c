/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A keeper listens at an abstract name that has its process and device. Anybody can bind
 * or call such a name, so both sides check whom they have reached.
 */
#include "mount/control.h"

#include "mount/procs.h"

#include <errno.h>
#include <fcntl.h>
#include <stddef.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

union fd_room {
    struct cmsghdr header;
    char bytes[CMSG_SPACE(CONTROL_FDS * sizeof(int))];
};

bool control_send(int socket, enum control_kind kind, const char *text, int fd,
                  int other_fd)
{
    const int fds[CONTROL_FDS] = {fd, other_fd};
    size_t len = fd < 0 ? 0 : other_fd < 0 ? sizeof(int) : sizeof(fds);
    uint32_t word = kind;
    struct iovec parts[] = {
        {&word, sizeof(word)},
        {(void *)(uintptr_t)text, strnlen(text, CONTROL_TEXT_MAX - 1)}};
    struct msghdr message = {.msg_iov = parts, .msg_iovlen = 2};
    union fd_room room = {.header = {.cmsg_len = CMSG_LEN(len),
                                     .cmsg_level = SOL_SOCKET,
                                     .cmsg_type = SCM_RIGHTS}};

    if (len > 0) {
        memcpy(room.bytes + CMSG_LEN(0), fds, len);
        message.msg_control = &room;
        message.msg_controllen = CMSG_SPACE(len);
    }
    return sendmsg(socket, &message, MSG_NOSIGNAL) >= 0;
}

enum control_kind control_receive(int socket, struct control_message *out)
{
    struct iovec parts[] = {{&out->kind, sizeof(out->kind)},
                            {out->text, sizeof(out->text) - 1}};
    union fd_room room = {.bytes = {0}};
    struct msghdr message = {.msg_iov = parts,
                             .msg_iovlen = 2,
                             .msg_control = &room,
                             .msg_controllen = sizeof(room)};
    ssize_t len;

    *out = (struct control_message){.fds = {-1, -1}};
    do
        len = recvmsg(socket, &message, MSG_CMSG_CLOEXEC);
    while (len < 0 && errno == EINTR);
    if (len > 0 && message.msg_controllen > 0 &&
        room.header.cmsg_type == SCM_RIGHTS)
        memcpy(out->fds, room.bytes + CMSG_LEN(0),
               room.header.cmsg_len - CMSG_LEN(0));
    if (len < (ssize_t)sizeof(out->kind))
        out->kind = CONTROL_END;
    return out->kind;
}

static socklen_t name_of(const char *device, pid_t keeper,
                         struct sockaddr_un *name_out)
{
    int len;

    *name_out = (struct sockaddr_un){.sun_family = AF_UNIX};
    len = snprintf(name_out->sun_path + 1, sizeof(name_out->sun_path) - 1,
                   PROCS_KEEPER_SOCKET, device, (int)keeper);
    return (socklen_t)offsetof(struct sockaddr_un, sun_path) + 1 +
           (socklen_t)len;
}

static int fail_closing(int fd, int error)
{
    if (fd >= 0)
        close(fd);
    return -error;
}

int control_listen(const char *device)
{
    int fd = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    struct sockaddr_un name;
    socklen_t len = name_of(device, getpid(), &name);

    if (fd < 0 || bind(fd, (struct sockaddr *)&name, len) != 0 ||
        listen(fd, SOMAXCONN) != 0)
        return fail_closing(fd, errno);
    return fd;
}

static struct ucred peer_of(int fd)
{
    struct ucred peer = {.pid = 0, .uid = (uid_t)-1};
    socklen_t len = sizeof(peer);

    getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &peer, &len);
    return peer;
}

int control_connect(const char *device, pid_t keeper)
{
    int fd = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0);
    struct sockaddr_un name;
    socklen_t len = name_of(device, keeper, &name);

    if (fd < 0 || connect(fd, (struct sockaddr *)&name, len) != 0)
        return fail_closing(fd, errno);
    return peer_of(fd).pid == keeper ? fd : fail_closing(fd, ECONNREFUSED);
}

int control_accept(int listener)
{
    int fd = accept4(listener, NULL, NULL, SOCK_CLOEXEC);

    if (fd < 0 || peer_of(fd).uid == geteuid() || peer_of(fd).uid == 0)
        return fd;
    close(fd);
    return -1;
}

void control_describe(const struct mount_options *given,
                      char text_out[CONTROL_TEXT_MAX])
{
    snprintf(text_out, CONTROL_TEXT_MAX, "%s\n%u %g %s 0%d%d%d", given->cluster,
             given->timeout_ms, given->cache_sec,
             given->for_kernel != NULL ? given->for_kernel : "", given->is_lazy,
             given->has_no_locks, given->is_close_to_open);
}

static int find_keeper(const char *point)
{
    char device[POINT_DEVICE_MAX];
    pid_t keepers[PROCS_DAEMONS_MAX];
    unsigned count = point_device(point, device)
                         ? procs_serving(PROCS_KEEPER, point, device, keepers)
                         : 0;
    int fd = -1;

    for (unsigned i = 0; fd < 0 && i < count; i++)
        fd = control_connect(device, keepers[i]);
    return fd;
}

int control_upgrade(const struct mount_options *given)
{
    int keeper = find_keeper(given->point);
    struct control_message message = {.text = ""};
    int program;

    if (keeper < 0)
        return mount_fail(
            given->point,
            "a Capstan mount is already there, but no keeper that "
            "could upgrade it. For another user's mount, run this as that "
            "user or as root. Otherwise the mount has lost its keeper: "
            "unmount it first");
    program = open("/proc/self/exe", O_PATH | O_CLOEXEC);
    if (program < 0)
        return mount_fail("/proc/self/exe", strerror(errno));
    if (!given->is_upgrade)
        control_describe(given, message.text);
    control_send(keeper, CONTROL_UPGRADE, message.text, program, -1);
    if (control_receive(keeper, &message) == CONTROL_DONE)
        return EXIT_SUCCESS;
    return mount_fail(given->point, message.kind == CONTROL_FAILED
                                        ? message.text
                                        : "the mount has ended");
}
