/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The messages between a mount's keeper, its daemons, and the command that upgrades it.
 * Later releases must understand them, so they never change.
 *
 *     daemon                     keeper                 command
 *                                       <-- UPGRADE --  with its program
 *            <--- STATE ---     with the state and the log
 *            ---- READY -->     it reaches the cluster; the last daemon is ended
 *            <--- GO ------     with /dev/fuse
 *            ---- ALIVE -->     it holds its mutex
 *            --- SERVING ->             --- DONE --->   or FAILED, with a text
 *
 * Units    bytes.
 * Threads  one for each socket.
 * Failure  a message that cannot be received counts as CONTROL_END.
 */
#ifndef CAPSTAN_MOUNT_CONTROL_H
#define CAPSTAN_MOUNT_CONTROL_H

#include "mount/options.h"

#include <sys/types.h>

#define CONTROL_TEXT_MAX 8192
#define CONTROL_FDS 2
#define CONTROL_BESIDE "beside"

enum control_kind {
    CONTROL_END,   /* the other side has gone */
    CONTROL_STATE, /* text: CONTROL_BESIDE while another daemon serves */
    CONTROL_READY,
    CONTROL_GO, /* text: the mount's device */
    CONTROL_ALIVE,
    CONTROL_SERVING,
    CONTROL_UPGRADE, /* text: as control_describe(), or "" for any options */
    CONTROL_DONE,
    CONTROL_FAILED, /* text: why */
};

struct control_message {
    uint32_t kind;
    char text[CONTROL_TEXT_MAX];
    int fds[CONTROL_FDS]; /* -1: none. The receiver owns them. */
};

/** Send a message, with the descriptors that are not -1. @return false on failure. */
bool control_send(int socket, enum control_kind kind, const char *text, int fd,
                  int other_fd);

/** Wait for a message. @return its kind. */
enum control_kind control_receive(int socket,
                                  struct control_message *message_out);

/** Make the socket at which a keeper takes commands. @return it, or -errno. */
int control_listen(const char *device);

/** Connect to the keeper of a device. @return a socket, or -errno. */
int control_connect(const char *device, pid_t keeper);

/** Accept a connection of this user or root. @return a socket, or -1. */
int control_accept(int listener);

/** Describe the options that a mount keeps for life. */
void control_describe(const struct mount_options *given,
                      char text_out[CONTROL_TEXT_MAX]);

/** Have this program serve the mount at given->point. @return an exit status. */
int control_upgrade(const struct mount_options *given);

#endif
