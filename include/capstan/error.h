/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Error codes of libcapstan: negative errno values and a few of its own.
 *
 * Threads  pure; any.
 * Failure  none.
 */
#ifndef CAPSTAN_ERROR_H
#define CAPSTAN_ERROR_H

#ifdef __cplusplus
extern "C" {
#endif

/* Longest error text that the library makes, with its NUL. */
#define CAPSTAN_ERROR_TEXT_MAX 512

/**
 * Name the cause of a negative code. Never NULL; static; not translated.
 *
 * @param code  as a call has returned it.
 */
const char *capstan_strerror(int code);

/**
 * Convert an error code to the nearest plain errno, which is positive. Some
 * codes are the library's own: that of damaged data gives EIO, that of a
 * removed directory ESTALE, and that of a foreign server EPROTO.
 *
 * @param code  as a call has returned it.
 */
int capstan_errno(int code);

#ifdef __cplusplus
}
#endif

#endif
