/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * short_sessions FIRST COUNT: one session after the other creates a file,
 * writes it, reads it and removes it.
 */
#include <capstan/file.h>
#include <capstan/namespace.h>
#include <capstan/session.h>

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static void must(struct capstan_session *session, int rc)
{
    if (rc == 0)
        return;
    fprintf(stderr, "%s\n",
            session != NULL ? capstan_session_error(session)
                            : capstan_open_error());
    exit(1);
}

static void run_session(unsigned number)
{
    static char written[32768], read[sizeof(written)];
    struct capstan_options options = CAPSTAN_OPTIONS_INIT;
    size_t size = 1 + number * 7919u % sizeof(written), done;
    struct capstan_session *session;
    struct capstan_file *file;
    char path[32];

    snprintf(path, sizeof(path), "/file-%u", number);
    memset(written, (int)number, size);
    must(NULL, capstan_session_open(&options, &session));
    must(session, capstan_file_open(session, path,
                                    CAPSTAN_OPEN_CREATE | CAPSTAN_OPEN_READ |
                                        CAPSTAN_OPEN_WRITE,
                                    NULL, &file));
    must(session, capstan_file_write(file, 0, written, size, &done));
    must(session, capstan_file_read(file, 0, read, sizeof(read), &done));
    if (done != size || memcmp(read, written, size) != 0) {
        fprintf(stderr, "%s has other bytes\n", path);
        exit(1);
    }
    must(session, capstan_file_close(&file));
    must(session, capstan_unlink(session, path));
    capstan_session_close(&session);
}

int main(int argc, char **argv)
{
    if (argc != 3)
        return 2;
    for (int i = 0; i < atoi(argv[2]); i++)
        run_session((unsigned)(atoi(argv[1]) + i));
    return 0;
}
