/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Copy a file of the cluster to standard output, with libcapstan and without MPI.
 *
 *     cc cat.c -o cat $(pkg-config --cflags --libs capstan)
 *     ./cat /dataset/shard-0
 */
#include <capstan/file.h>
#include <capstan/session.h>
#include <stdio.h>

/* Return 0, or a negative code whose text the session has. */
static int print_file(struct capstan_session *session, const char *path)
{
    static char buffer[4 << 20]; /* several stripes are read in parallel */
    struct capstan_file *file;
    size_t done;
    int rc = capstan_file_open(session, path, CAPSTAN_OPEN_READ, NULL, &file);

    if (rc != 0)
        return rc;
    for (uint64_t offset = 0;; offset += done) {
        rc = capstan_file_read(file, offset, buffer, sizeof(buffer), &done);
        if (rc != 0 || fwrite(buffer, 1, done, stdout) < sizeof(buffer))
            break; /* a read is short only at the end of the file */
    }
    capstan_file_close(&file);
    return rc;
}

int main(int argc, char **argv)
{
    struct capstan_options options = CAPSTAN_OPTIONS_INIT;
    struct capstan_session *session;
    int rc;

    if (argc != 2) {
        fputs("usage: cat PATH\n", stderr);
        return 2;
    }
    if (capstan_session_open(&options, &session) != 0) {
        fprintf(stderr, "%s\n", capstan_open_error());
        return 1;
    }
    rc = print_file(session, argv[1]);
    if (rc != 0)
        fprintf(stderr, "%s\n", capstan_session_error(session));
    capstan_session_close(&session);
    if (fflush(stdout) != 0 || ferror(stdout)) {
        perror("standard output");
        return 1;
    }
    return rc != 0;
}
