/* SPDX-License-Identifier: BSD-3-Clause */
#include "map/report.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/hash.h"

/* Build a report's registry key from a hash: the server's name may be long. */
void report_key(const char *server, char key[REPORT_KEY_MAX])
{
    snprintf(key, REPORT_KEY_MAX, "servers/%016" PRIx64,
             hash_name(0, server, strlen(server)));
}

void report_print(FILE *out, const struct report *report)
{
    fprintf(out, "call %" PRIu64 " version %" PRIu64 " tidy %d\n", report->call,
            report->version, report->is_tidy);
}

void report_print_place(FILE *out, const struct report_place *place)
{
    fprintf(out, "%u %u %" PRIu64 " %" PRIu64 " %" PRIu64 " %" PRIu64 "\n",
            place->target, place->copy, place->device, place->total,
            place->free, place->bytes);
}

void report_print_host(FILE *out, uint64_t host)
{
    fprintf(out, "host %" PRIx64 "\n", host);
}

uint64_t report_host(const char *text)
{
    const char *line = strstr(text, "\nhost ");

    return line != NULL ? strtoull(line + strlen("\nhost "), NULL, 16) : 0;
}

const char *report_parse(const char *text, struct report *report_out)
{
    int is_tidy, len = 0;

    if (sscanf(text, "call %" SCNu64 " version %" SCNu64 " tidy %d%n",
               &report_out->call, &report_out->version, &is_tidy, &len) != 3)
        return NULL;
    report_out->is_tidy = is_tidy != 0;
    return text + len;
}

const char *report_parse_place(const char *text, struct report_place *place)
{
    int len = 0;

    return sscanf(text,
                  "%u %u %" SCNu64 " %" SCNu64 " %" SCNu64 " %" SCNu64 "%n",
                  &place->target, &place->copy, &place->device, &place->total,
                  &place->free, &place->bytes, &len) == 6
               ? text + len
               : NULL;
}
