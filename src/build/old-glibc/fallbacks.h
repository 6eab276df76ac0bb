/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What Capstan uses of glibc 2.29 to 2.34 and of Linux 5, for the headers of
 * RHEL 8. The compiler includes this first in each file (../module.am). Callers
 * bear a kernel that lacks these system calls.
 */
#ifndef CAPSTAN_OLD_GLIBC_FALLBACKS_H
#define CAPSTAN_OLD_GLIBC_FALLBACKS_H

#include <locale.h>
#include <pthread.h>
#include <semaphore.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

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

/* The preload library defines it, and nothing else calls it. */
int close_range(unsigned first, unsigned last, int flags);

#define gettid() ((pid_t)syscall(SYS_gettid))

/* The "C" locale is a constant object: nothing is allocated. */
#define strerrordesc_np(code)                                                  \
    strerror_l((code), newlocale(LC_ALL_MASK, "C", (locale_t)0))

/* A host with a newer glibc has these at run time. */
[[gnu::weak]] int pthread_cond_clockwait(pthread_cond_t *cond,
                                         pthread_mutex_t *mutex,
                                         clockid_t clock,
                                         const struct timespec *until);
[[gnu::weak]] int sem_clockwait(sem_t *sem, clockid_t clock,
                                const struct timespec *until);

/* Else wait by the time of day. Setting that back prolongs the wait. */
static inline struct timespec old_time_of_day(clockid_t clock,
                                              const struct timespec *until)
{
    const long second = 1000000000;
    struct timespec now, due;

    clock_gettime(clock, &now);
    clock_gettime(CLOCK_REALTIME, &due);
    due.tv_nsec += until->tv_nsec - now.tv_nsec + second;
    due.tv_sec += until->tv_sec - now.tv_sec - 1 + due.tv_nsec / second;
    due.tv_nsec %= second;
    return due;
}

static inline int old_cond_clockwait(pthread_cond_t *cond,
                                     pthread_mutex_t *mutex, clockid_t clock,
                                     const struct timespec *until)
{
    const struct timespec due = old_time_of_day(clock, until);

    return pthread_cond_clockwait != NULL
               ? pthread_cond_clockwait(cond, mutex, clock, until)
               : pthread_cond_timedwait(cond, mutex, &due);
}

static inline int old_sem_clockwait(sem_t *sem, clockid_t clock,
                                    const struct timespec *until)
{
    const struct timespec due = old_time_of_day(clock, until);

    return sem_clockwait != NULL ? sem_clockwait(sem, clock, until)
                                 : sem_timedwait(sem, &due);
}

#define pthread_cond_clockwait old_cond_clockwait
#define sem_clockwait old_sem_clockwait

#endif
