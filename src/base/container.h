/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Finds a struct from the address of one of its members.
 */
#ifndef CAPSTAN_BASE_CONTAINER_H
#define CAPSTAN_BASE_CONTAINER_H

#include <stddef.h>

#define CONTAINER_OF(pointer, type, member)                                    \
    ((type *)((char *)(pointer) - offsetof(type, member)))

#endif
