/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Prints and parses servers' reports of disk usage. A server without copies has
 * no port, so they go through the registry: a command changes the key
 * REPORT_CALL, and each running server answers in a key of its own.
 *
 *     call 17 version 5 tidy 1
 *     TARGET COPY DEVICE TOTAL FREE BYTES      a line for each place
 *     host NUMBER                              its machine
 *
 * Units    bytes.
 * Threads  pure; any.
 * Failure  a text that is no report is refused whole.
 */
#ifndef CAPSTAN_MAP_REPORT_H
#define CAPSTAN_MAP_REPORT_H

#include <stdint.h>
#include <stdio.h>

#define REPORT_CALL "roll-call"
#define REPORT_KEY_MAX 32

struct report {
    uint64_t call;    /* the version of REPORT_CALL that it answers */
    uint64_t version; /* of the server's map */
    bool is_tidy;     /* the discards of that map are deleted */
};

/*
 * One directory in a report: that of a copy, or one for new copies. Missing
 * directories are left out.
 */
struct report_place {
    unsigned target; /* 0: it is the server's disks[copy] */
    unsigned copy;
    uint64_t device; /* of its file system, on that host */
    uint64_t total, free;
    uint64_t bytes; /* of the copy; estimated where it has many files */
};

void report_key(const char *server, char key[REPORT_KEY_MAX]);

void report_print(FILE *out, const struct report *report);
void report_print_place(FILE *out, const struct report_place *place);
void report_print_host(FILE *out, uint64_t host);

/** Return the host number in the text of a report, or 0 if it has none. */
uint64_t report_host(const char *text);

/**
 * Parse the first line of a report, or its next directory.
 * @return the remaining text, or NULL if there is no such line.
 */
const char *report_parse(const char *text, struct report *report_out);
const char *report_parse_place(const char *text,
                               struct report_place *place_out);

#endif
