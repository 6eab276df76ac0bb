/* SPDX-License-Identifier: BSD-3-Clause */
#include "base/release.h"

#include "config.h"

#include <stdio.h>

uint32_t release_number(void)
{
    uint32_t number = 0, part = 0;

    for (const char *c = PACKAGE_VERSION; *c != '\0'; c++)
        if (*c == '.') {
            number = (number + part) * 1000;
            part = 0;
        } else {
            part = part * 10 + (uint32_t)(*c - '0');
        }
    return number + part;
}

const char *release_text(uint32_t release, char text[RELEASE_TEXT_MAX])
{
    snprintf(text, RELEASE_TEXT_MAX, "%u.%u.%u", release / 1000000,
             release / 1000 % 1000, release % 1000);
    return text;
}
