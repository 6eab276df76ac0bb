/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * This program's release as a number (1.2.3 is 1002003), and numbers as text.
 *
 * Threads  pure; any.
 * Failure  none.
 */
#ifndef CAPSTAN_BASE_RELEASE_H
#define CAPSTAN_BASE_RELEASE_H

#include <stdint.h>

#define RELEASE_FLOOR 9000u /* the oldest that works with this one */
#define RELEASE_FLOOR_TEXT "0.9"
#define RELEASE_TEXT_MAX 16

/** The release of this program. */
uint32_t release_number(void);

/** Format a release as "1.2.3". @return text. */
const char *release_text(uint32_t release, char text[RELEASE_TEXT_MAX]);

#endif
