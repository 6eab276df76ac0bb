/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: the second line of /proc/thread-self/status, "Umask:\t0022".
 *
 * Possible failure modes are: no /proc, as below chroot(2), or a Linux before
 * 4.7: a new thread then unshares the mask, and reads its own copy with
 * umask(2).
 */
#include "base/umask.h"

#include "base/textfile.h"

#include <pthread.h>
#include <sched.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#define STATUS "/proc/thread-self/status"
#define FIELD "\nUmask:\t"
#define PRIVATE 077u

/*
 * Read the mask from a status file. Only the thread's name precedes it: at most
 * 15 bytes, some escaped.
 */
static int read_status(const char *path, uint32_t *mask_out)
{
    char text[128];
    const char *field;

    textfile_read(path, text, sizeof(text));
    field = strstr(text, FIELD);
    if (field == NULL)
        return -1;
    *mask_out = (uint32_t)strtoul(field + strlen(FIELD), NULL, 8);
    return 0;
}

static void *read_copy(void *mask_out)
{
    if (unshare(CLONE_FS) == 0)
        *(uint32_t *)mask_out = umask(0);
    return NULL;
}

static uint32_t read_in_thread(void)
{
    uint32_t mask = PRIVATE;
    pthread_t thread;

    if (pthread_create(&thread, NULL, read_copy, &mask) == 0)
        pthread_join(thread, NULL);
    return mask;
}

uint32_t umask_read(void)
{
    uint32_t mask;

    return read_status(STATUS, &mask) == 0 ? mask : read_in_thread();
}
