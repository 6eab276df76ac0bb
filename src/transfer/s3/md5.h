/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * MD5 (RFC 1321), for the header Content-MD5 that buckets with Object Lock
 * demand. It protects nothing: requests are signed with SHA-256.
 *
 * Units    bytes.
 * Threads  pure; any.
 * Failure  none.
 */
#ifndef CAPSTAN_TRANSFER_S3_MD5_H
#define CAPSTAN_TRANSFER_S3_MD5_H

#include <stddef.h>

#define MD5_BYTES 16

void md5(const void *bytes, size_t length, unsigned char *digest_out);

#endif
