/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * How a test controls the stand-in for CUDA's and ROCm's libraries: by the
 * library's variable "stand_in".
 *
 * Threads  one at a time.
 * Failure  a call that breaks the vendor's rules returns the vendor's error.
 */
#ifndef CAPSTAN_TESTS_GPU_STAND_IN_H
#define CAPSTAN_TESTS_GPU_STAND_IN_H

#include <stddef.h>

struct stand_in {
    unsigned char *device;  /* the addresses that programs get: no access */
    unsigned char *content; /* what the GPU has there */
    size_t size;
    size_t allocation;  /* bytes of each; they touch, on GPUs 3 and 4 in turn */
    int hip_version;    /* 0: the memory is CUDA's */
    bool is_pooled;     /* CUDA: the memory belongs to no context */
    int fail_countdown; /* the n-th copy from now fails; 0: none */
    size_t ncopies;     /* so far */
    size_t largest_copy; /* bytes */
    bool is_in_flight;   /* CUDA: a copy to the GPU was not waited for */
    _Atomic size_t
        streamed;         /* bytes that streams have moved, in pinned memory */
    _Atomic bool is_busy; /* a kernel runs in the default stream */
    _Atomic bool is_capturing; /* a graph, in the global mode */
    _Atomic bool has_waited;   /* for that kernel */
    int nrelaxed;              /* threads in the relaxed mode of capture */
    int nstreams, nevents;
    int npushed, nretained;
    int last_error, current_device; /* HIP's */
    bool is_started;                /* HIP's runtime: any call starts it */
};

#endif
