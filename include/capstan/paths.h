/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Tests the network between this host and each card of each server.
 *
 * Units    milliseconds.
 * Threads  as the session.
 * Failure  as the session.
 */
#ifndef CAPSTAN_PATHS_H
#define CAPSTAN_PATHS_H

#include <stddef.h>
#include <stdint.h>

#include <capstan/session.h>

#ifdef __cplusplus
extern "C" {
#endif

enum capstan_path_fault {
    CAPSTAN_PATH_SILENT, /* only other cards of the server answer */
    CAPSTAN_PATH_NARROW, /* small messages pass, and large ones do not */
    CAPSTAN_PATH_LOSSY,  /* it loses far more packets than other paths */
};

/** Receives a faulty path. The texts are valid during the call. */
typedef void capstan_path_fn(void *ctx, const char *server, const char *address,
                             enum capstan_path_fault fault);

/**
 * Send large messages over all paths at once, and report the faulty ones.
 *
 * Servers with one card are tested only if the session has reached them before.
 * Lost packets are seen only with the provider capstan-tcp.
 *
 * @param timeout_ms  for each answer. The call takes at most twice as long.
 * @return 0 or -ENOMEM.
 */
int capstan_paths_test(struct capstan_session *session, uint32_t timeout_ms,
                       capstan_path_fn *report, void *ctx);

#ifdef __cplusplus
}
#endif

#endif
