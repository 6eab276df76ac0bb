/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Tells a device's failures from other errors of a system call.
 *
 * Through the page cache Linux reports nearly all of them as EIO. Direct I/O and
 * syncs pass on the block layer's own code (blk_errors in block/blk-core.c), such
 * as ENODATA for a bad block. The layers above the store know only -EIO.
 *
 * Units    none.
 * Threads  pure; any.
 * Failure  none.
 */
#ifndef CAPSTAN_STORE_DEVICE_ERROR_H
#define CAPSTAN_STORE_DEVICE_ERROR_H

#include <errno.h>
#include <stddef.h>

/**
 * Name the failure of the device that a negative code stands for.
 *
 * The block layer's other codes keep their usual meaning, since programs and
 * file systems cause them too: ENOSPC, ENOMEM, EAGAIN, EINVAL and EOPNOTSUPP.
 *
 * @return a static text, or NULL if the code is no such failure.
 */
static inline const char *device_error_text(int code)
{
    switch (-code) {
    case EIO:
        return "Input/output error";
    case ENODATA:
        return "medium error";
    case EILSEQ:
        return "protection information does not match";
    case ETIMEDOUT:
    case ETIME:
        return "the device has timed out";
    case ENOLINK:
    case EREMCHG:
        return "the path to the device has failed";
    case EREMOTEIO:
        return "critical target error";
    case EBADE:
        return "reservation conflict";
    case EBUSY:
    case ETOOMANYREFS:
    case EOVERFLOW:
        return "the device lacks resources";
    case ENODEV:
    case ENXIO:
        return "the device is offline";
    case EUCLEAN: /* EFSCORRUPTED and EFSBADCRC of ext4 and XFS */
    case EBADMSG:
        return "the file system is damaged";
    default:
        return NULL;
    }
}

#endif
