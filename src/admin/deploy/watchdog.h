/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Starts the servers of `capstan run` again when they die. Each server, and each
 * member of etcd, has a watchdog process on its host. A watchdog needs no step
 * of Slurm, and ends when its process is stopped.
 *
 *     ROOT/NAME.cause   why the process has died, once its watchdog has given up
 *
 * Units    -
 * Threads  one.
 * Failure  -1, after a message.
 */
#ifndef CAPSTAN_ADMIN_DEPLOY_WATCHDOG_H
#define CAPSTAN_ADMIN_DEPLOY_WATCHDOG_H

/** Start a watchdog for a process that has just become ready, if the root
 *  belongs to `capstan run`.
 *  @param name  sN or etcdN. @return true if it has a watchdog now. */
bool watchdog_start(const char *root, const char *name);

/** Be that watchdog. @return 0, or -1: it has given up. */
int watchdog_run(const char *root, const char *name);

/** Ask a server's host whether its watchdog has given up. If so, print the
 *  cause and the end of the server's log. */
bool watchdog_has_given_up(const char *root, const char *name);

#endif
