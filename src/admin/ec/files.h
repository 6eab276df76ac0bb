/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * `capstan ec encode`, `decode` and `status`: erasure coding of given paths.
 *
 * Threads  one; ec_order() starts more.
 * Failure  said on stderr; the calls return the exit status.
 */
#ifndef CAPSTAN_ADMIN_EC_FILES_H
#define CAPSTAN_ADMIN_EC_FILES_H

#include <capstan/ec.h>

#include "transfer/fs/walk.h"
#include "console/json.h"
#include "console/tool.h"

struct ec_request {
    struct tool_place place;
    struct capstan_session *session;
    char **paths;
    int npaths;
    bool is_decode, is_recursive, is_json;
    bool is_left; /* do not wait for the workers */
};

/** Queue the files for coding or decoding, and wait unless `is_left`. */
int ec_order(const struct ec_request *request);

/** Print how the files are coded; without paths, how the cluster is. */
int ec_show(const struct ec_request *request);

/** Walk all paths, following those that are links. @return 0 or -1. */
int ec_walk(const struct ec_request *request, const struct walk *walk);

/** Print a file's state and slices, as `capstan stat` does; or add them to an
 *  open object. */
void ec_print_file(const struct capstan_ec_file *file);
void ec_add_file(struct json *json, const struct capstan_ec_file *file);

#endif
