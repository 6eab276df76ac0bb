/* SPDX-License-Identifier: BSD-3-Clause */
#include "server/device/failure_mark.h"

#include "base/log.h"
#include "base/textfile.h"

#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <unistd.h>

static bool leave(const char *directory, char separator, uint64_t machine,
                  uint64_t failure)
{
    char path[PATH_MAX];
    bool is_written;
    int fd;

    snprintf(path, sizeof(path), "%s%cfailure", directory, separator);
    fd =
        open(path, O_WRONLY | O_CREAT | O_NOFOLLOW | O_DSYNC | O_CLOEXEC, 0600);
    if (fd < 0)
        return false;
    is_written = dprintf(fd, "%" PRIx64 " %" PRIx64 "\n", machine, failure) > 0;
    return close(fd) == 0 && is_written && textfile_sync_name(path) == 0;
}

void failure_mark_leave(const char *directory, uint64_t machine,
                        uint64_t failure)
{
    if (!leave(directory, '/', machine, failure) &&
        !leave(directory, '.', machine, failure))
        log_error(
            "%s: cannot record that a sync has failed: %m; restart the "
            "machine instead of the server, so that writers get the error",
            directory);
}

static uint64_t read_one(const char *directory, char separator,
                         uint64_t machine)
{
    char path[PATH_MAX];
    uint64_t marked = 0, failure = 0;

    snprintf(path, sizeof(path), "%s%cfailure", directory, separator);
    textfile_scan(path, "%" SCNx64 " %" SCNx64, &marked, &failure);
    return marked == machine ? failure : 0;
}

uint64_t failure_mark_read(const char *directory, uint64_t machine)
{
    return read_one(directory, '/', machine) +
           read_one(directory, '.', machine);
}
