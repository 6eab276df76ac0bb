/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The files of src/server/process are compiled for the simulation with this
 * header in front (module.am). It turns their calls for time, threads, chance,
 * etcd, the network and targets to the simulated machine on which they run, in
 * process_calls.c. Everything else in them is as in capstan-server.
 *
 * Threads  one.
 */
#ifndef CAPSTAN_TESTS_SIM_PROCESS_CALLS_H
#define CAPSTAN_TESTS_SIM_PROCESS_CALLS_H

#include "base/machine.h"
#include "base/numa_pin.h"
#include "map/report.h"
#include "map/stored.h"
#include "server/target.h"

#include <pthread.h>
#include <sys/random.h>
#include <unistd.h>

#define HOSTED(name) extern typeof(name) hosted_##name

HOSTED(clock_real);
HOSTED(getrandom);
HOSTED(machine_number);
HOSTED(net_real);
HOSTED(net_wait);
HOSTED(numa_pin_thread);
HOSTED(pthread_create);
HOSTED(pthread_join);
HOSTED(registry_etcd);
HOSTED(report_print_host);
HOSTED(report_print_place);
HOSTED(sleep);
HOSTED(srv_target_create);
HOSTED(srv_target_destroy);
HOSTED(srv_target_follow);
HOSTED(srv_target_has_failed);
HOSTED(srv_target_retire);
HOSTED(srv_target_run);
HOSTED(srv_target_wake);
HOSTED(stored_find); /* these three are where faults are planted */
HOSTED(stored_is_swapped);
HOSTED(stored_owner);

#ifdef IS_HOSTED
#define clock_real hosted_clock_real
#define getrandom hosted_getrandom
#define machine_number hosted_machine_number
#define net_real hosted_net_real
#define net_wait hosted_net_wait
#define numa_pin_thread hosted_numa_pin_thread
#define pthread_create hosted_pthread_create
#define pthread_join hosted_pthread_join
#define registry_etcd hosted_registry_etcd
#define report_print_host hosted_report_print_host
#define report_print_place hosted_report_print_place
#define sleep hosted_sleep
#define srv_target_create hosted_srv_target_create
#define srv_target_destroy hosted_srv_target_destroy
#define srv_target_follow hosted_srv_target_follow
#define srv_target_has_failed hosted_srv_target_has_failed
#define srv_target_retire hosted_srv_target_retire
#define srv_target_run hosted_srv_target_run
#define srv_target_wake hosted_srv_target_wake
#define stored_find hosted_stored_find
#define stored_is_swapped hosted_stored_is_swapped
#define stored_owner(directory, owner) hosted_stored_owner(directory, owner)
#endif

#endif
