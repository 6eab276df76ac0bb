/* SPDX-License-Identifier: BSD-3-Clause */
/* Reads the JSON lines of `capstan sync --report`. */
#include "agents/job/run.h"

#include <stdlib.h>
#include <string.h>

#include "loader/format/json.h"

static bool parse_pass(const char *line, struct run_traffic *pass)
{
    struct json json, value;
    char key[32];

    json_begin(&json, line, strlen(line));
    for (json_enter(&json, '{');
         json_more(&json, '}') && json_key(&json, key, sizeof(key));
         json_skip(&json)) {
        value = json;
        if (strcmp(key, "files") == 0)
            json_u64(&value, &pass->files);
        else if (strcmp(key, "bytes") == 0)
            json_u64(&value, &pass->bytes);
        else if (strcmp(key, "commit") == 0)
            json_u64(&value, &pass->commit);
        else if (strcmp(key, "aside") == 0)
            json_u64(&value, &pass->aside);
        else if (strcmp(key, "saves") == 0)
            json_u64(&value, &pass->saves);
        else if (strcmp(key, "kind") == 0 &&
                 !json_read_string(&value, pass->kind, sizeof(pass->kind)))
            pass->kind[0] = '\0';
        else if (strcmp(key, "seconds") == 0)
            pass->seconds = strtod(value.at, NULL);
        else if (strcmp(key, "checkpoint") == 0 &&
                 !json_read_string(&value, pass->checkpoint, PATH_MAX))
            pass->checkpoint[0] = '\0';
    }
    return json_is_over(&json);
}

void run_traffic_read(const char *file, struct run_traffic *traffic_out)
{
    struct run_traffic sum = {.files = 0};
    FILE *lines = fopen(file, "re");
    char *line = NULL;
    size_t room = 0;

    while (lines != NULL && getline(&line, &room, lines) > 0) {
        struct run_traffic pass = {.files = 0};

        if (!parse_pass(line, &pass))
            continue;
        sum.files += pass.files;
        sum.bytes += pass.bytes;
        sum.seconds += pass.seconds;
        sum.aside |= pass.aside;
        sum.saves += pass.saves;
        if (pass.commit != 0) {
            sum.commit = pass.commit;
            memcpy(sum.kind, pass.kind, sizeof(sum.kind));
        }
        if (pass.bytes > 0 && pass.seconds > sum.longest_sec)
            sum.longest_sec = pass.seconds;
        if (pass.checkpoint[0] != '\0')
            memcpy(sum.checkpoint, pass.checkpoint, PATH_MAX);
    }
    free(line);
    if (lines != NULL)
        fclose(lines);
    *traffic_out = sum;
}
