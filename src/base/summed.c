/* SPDX-License-Identifier: BSD-3-Clause */
#include "base/summed.h"

#include <stdlib.h>
#include <string.h>

#include "base/crc32c.h"

void summed_print(FILE *out, const char *field, const char *special)
{
    for (; *field != '\0'; field++)
        if ((unsigned char)*field < ' ' || *field == '%' ||
            strchr(special, *field))
            fprintf(out, "%%%02X", (unsigned)*field);
        else
            putc_unlocked(*field, out);
}

bool summed_unescape(char *field)
{
    for (const char *from = field; *from != '\0'; field++) {
        unsigned byte = (unsigned char)*from;
        int used = 1;

        if (byte == '%' &&
            (sscanf(from, "%%%2x%n", &byte, &used) != 1 || byte - 1 >= 0x7f))
            return false;
        *field = (char)byte;
        from += used;
    }
    *field = '\0';
    return true;
}

char *summed_close(FILE *out, char **text_p, const size_t *size_p,
                   const char *word)
{
    bool is_short;

    if (word != nullptr && fflush(out) == 0)
        fprintf(out, SUMMED_END, word, crc32c(0, *text_p, *size_p));
    is_short = ferror(out);
    if (fclose(out) == 0 && !is_short)
        return *text_p;
    free(*text_p);
    return nullptr;
}

bool summed_check(char *text, size_t size, const char *word)
{
    char end[32];
    size_t length = (size_t)snprintf(end, sizeof(end), SUMMED_END, word, 0u);

    if (size < length)
        return false;
    size -= length;
    snprintf(end, sizeof(end), SUMMED_END, word, crc32c(0, text, size));
    if (memcmp(text + size, end, length) != 0)
        return false;
    text[size] = '\0';
    return true;
}
