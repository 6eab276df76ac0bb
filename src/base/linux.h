/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Numbers of Linux 5 that the headers of RHEL 8 lack. Callers bear a kernel
 * that lacks these system calls.
 */
#ifndef CAPSTAN_BASE_LINUX_H
#define CAPSTAN_BASE_LINUX_H

#include <linux/magic.h>
#include <sys/stat.h>
#include <sys/syscall.h>

/* From 424 on, system calls have the same number on x86 and Arm. */
#ifndef SYS_pidfd_open
#define SYS_pidfd_open 434
#endif
#ifndef SYS_clone3
#define SYS_clone3 435
#endif
#ifndef SYS_close_range
#define SYS_close_range 436
#endif
#ifndef SYS_pidfd_getfd
#define SYS_pidfd_getfd 438
#endif
#ifndef SYS_faccessat2
#define SYS_faccessat2 439
#endif
#ifndef STATX_ATTR_MOUNT_ROOT
#define STATX_ATTR_MOUNT_ROOT 0x00002000
#endif
#ifndef FUSE_SUPER_MAGIC
#define FUSE_SUPER_MAGIC 0x65735546
#endif

#endif
