/* SPDX-License-Identifier: BSD-3-Clause */
#include "base/format.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

char *format_append(char *text, size_t room, const char *format, ...)
{
    size_t len = strlen(text);
    va_list args;

    va_start(args, format);
    vsnprintf(text + len, room - len, format, args);
    va_end(args);
    return text;
}

void format_item(char *list, size_t room, const char *item)
{
    format_append(list, room, "%s%s", *list != '\0' ? ", " : "", item);
}
