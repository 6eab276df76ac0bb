/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The subcommands of `capstan target` that change where copies lie:
 *
 *     replace ID --copy COPY --server SERVER   a new copy instead of this one
 *     add-copy ID --server SERVER              one more
 *     remove-copy ID --copy COPY               one less
 *     drain SERVER                             all copies there go elsewhere
 *     cancel [ID]                              give up moves under way
 *     edit [FILE]                              change anything else: edit.h
 *     map                                      print where all lie
 *
 * Threads  one.
 * Failure  said on stderr.
 */
#ifndef CAPSTAN_ADMIN_PLACEMENT_ORDERS_H
#define CAPSTAN_ADMIN_PLACEMENT_ORDERS_H

#include <capstan/session.h>

/* The options of a subcommand; NULL: not given. */
struct order {
    const char *copy; /* a number, or the server that has it */
    const char *server;
    const char *directory;
    const char *service;
    const char *file; /* the cluster file */
    bool is_forced;
    bool is_left; /* do not wait */
};

bool order_is_known(const char *name);

/** Run a subcommand.
 *  @param operands  its name first.
 *  @return the exit status. */
int order_run(struct capstan_session *session, char **operands, int count,
              const struct order *order);

#endif
