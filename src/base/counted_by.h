/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Names the member that counts a flexible array, so that sanitizers and
 * hardened builds check its bounds. Set that member before the first access.
 */
#ifndef CAPSTAN_BASE_COUNTED_BY_H
#define CAPSTAN_BASE_COUNTED_BY_H

/* GCC and clang have no spelling in double brackets in common. */
#define COUNTED_BY(member) __attribute__((counted_by(member)))

#endif
