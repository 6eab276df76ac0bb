/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The process that makes a mount, and keeps a daemon serving it.
 *
 * It holds /dev/fuse and the mount's state (state.h), so the kernel's requests just wait
 * while no daemon runs. It opens no session, and sleeps until a daemon dies, a signal
 * comes, or a command asks for an upgrade (control.h).
 *
 * Threads  the main one.
 * Failure  if no daemon can go on, it fails all requests, and leaves the mount dead.
 */
#ifndef CAPSTAN_MOUNT_KEEPER_H
#define CAPSTAN_MOUNT_KEEPER_H

#include "mount/options.h"

/**
 * Mount, and return when the mount has ended.
 * @param ready  gets a byte once a daemon serves; or -1.
 * @return an exit status.
 */
int keeper_run(struct mount_options *given, int ready);

#endif
