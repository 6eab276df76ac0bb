/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A target: one device, one fabric endpoint, one reactor. All of a server but
 * the process around it, so that a simulated cluster can run many in one.
 *
 * The happy path: srv_target_create() opens endpoint, objects and names;
 * srv_target_run() serves until it is told to stop and then drains; or, in a
 * simulation, srv_target_poll() is called as an actor. srv_target_destroy().
 *
 * Units    bytes, nanoseconds.
 * Threads  one thread at a time; srv_target_wake() from any.
 * Failure  create refuses a directory that is not this target's; afterwards
 *          errors concern single requests and the target lives on.
 */
#ifndef CAPSTAN_SERVER_TARGET_H
#define CAPSTAN_SERVER_TARGET_H

#include "base/clock.h"
#include "proto/counters.h"
#include "server/target_config.h"

#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>

struct metrics_look;
#include <time.h>

struct srv_target;

/**
 * Open a target and listen.
 *
 * @param target_out  set on success only.
 * @return 0, -EADDRINUSE, -EINVAL (no such target; not its directory; both
 *         logged), -EBUSY (directory in use), -ENOMEM, or what net_open(),
 *         obj_open() and kv_open() return.
 */
int srv_target_create(const struct srv_target_config *config,
                      struct srv_target **target_out);

/** End at once: requests under way get no answer. NULLs; allows NULL. */
void srv_target_destroy(struct srv_target **target_p);

/** One turn: net and calls, names, objects, timers. @return things done. */
int srv_target_poll(struct srv_target *target);

/** When srv_target_poll() must run again at the latest. */
uint64_t srv_target_next_timer(const struct srv_target *target);

/** The same after a turn in which nothing was done, if nothing comes by the
 * net.
 */
uint64_t srv_target_rest_until(const struct srv_target *target, uint64_t now);

/**
 * Serve until *stop is true; then refuse new requests, finish those under way
 * (for SRV_DRAIN_NS at most), make names durable and return.
 */
#define SRV_DRAIN_NS (5 * NS_PER_SEC)
void srv_target_run(struct srv_target *target, const atomic_bool *stop);

/** Go on with another map, which outlives the target, and in which
 *  cluster_copy() finds it. Any thread. */
void srv_target_follow(struct srv_target *target, const struct cluster *next);

/** This copy is gone from the map and ends soon: it is not to begin to serve.
 *  Any thread. */
void srv_target_retire(struct srv_target *target);

/** Make srv_target_run() look at its flag. Any thread. */
void srv_target_wake(struct srv_target *target);

/** A copy that was to serve the target, or to stop serving it, could not be
 * opened anew (logged): srv_target_run() has returned. */
bool srv_target_has_failed(const struct srv_target *target);

/** Refuse new requests from now on. */
void srv_target_drain(struct srv_target *target);

/** Is nothing under way? */
bool srv_target_is_idle(const struct srv_target *target);

/** The endpoint, for a simulation to cut off. Owned by the target. */
struct net *srv_target_net(struct srv_target *target);

/** Counters as they are now, space and uptime included. */
void srv_target_counters(struct srv_target *target,
                         struct counters *counters_out);

/**
 * Ask srv_target_run() for the counters, and wait for them. One thread, other
 * than its own.
 *
 * @param until  CLOCK_MONOTONIC.
 * @return false: there was no answer in time.
 */
void srv_target_inquire(struct srv_target *target);
bool srv_target_inquired(struct srv_target *target,
                         const struct timespec *until,
                         struct metrics_look *look_out);

#endif
