/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The coder: a server's workers for erasure coding (capstan/ec.h), each with a
 * thread and a session. The first takes only rebuilds and the files that readers
 * wait for, so that these never wait behind the coding of a large file.
 *
 * Jobs are records at the file's home, so they survive restarts and takeovers,
 * and no reactor computes parity. Each of the three workers asks its server's
 * homes and a few others in turn, so all servers rebuild together, although one
 * directory's files have at most eight homes. One file is coded at the rate of
 * one host, and waits for the lease if its worker dies. A faulty server could use
 * up the attempts of every order, so after a failure a worker keeps to its own
 * homes for a minute.
 *
 * Possible failure modes are those of the cluster. The file's home queues a
 * failed job again; the server's log has each new cause once.
 */
#include "agents/upkeep/upkeep.h"

#include <capstan/ec.h>
#include <capstan/load.h>

#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#define WORKERS 3
#define TIMEOUT_MS 20000
#define RATE_TIMEOUT_MS 1000
#define RATE_SEC 10      /* between looks at the setting */
#define SESSION_SEC 3600 /* a session keeps every map that it has seen */

struct coder {
    const struct tool_place *place;
    const char *server;
    struct capstan_ec_work work;
    char said[CAPSTAN_ERROR_TEXT_MAX];
};

/* Read the repair rate. The old one stays if the first target is silent. */
static void read_rate(struct coder *coder, struct capstan_session *session)
{
    struct upkeep_state state;

    capstan_session_set_timeout(session, RATE_TIMEOUT_MS);
    if (upkeep_read(session, &state) == 0)
        coder->work.rate = state.values[UPKEEP_REPAIR_RATE][0];
    capstan_session_set_timeout(session, TIMEOUT_MS);
}

/* Print a failure, unless the last had the same cause, for any file. */
static void complain(struct coder *coder, const char *text)
{
    const char *cause = strchr(text, ':');

    if (cause != NULL && strcmp(cause, coder->said) == 0)
        return;
    tool_error("erasure coding", "%s", text);
    snprintf(coder->said, sizeof(coder->said), "%s",
             cause != NULL ? cause : "");
}

static int work_a_while(struct coder *coder, struct capstan_session *session)
{
    struct capstan_ec_worker *worker;
    time_t began = time(NULL), looked = 0;

    if (capstan_ec_worker_create(session, coder->server, &worker) != 0) {
        complain(coder, capstan_session_error(session));
        return TOOL_FAILED;
    }
    while (labs(time(NULL) - began) < SESSION_SEC) {
        int rc;

        if (labs(time(NULL) - looked) >= RATE_SEC) {
            read_rate(coder, session);
            looked = time(NULL);
        }
        rc = capstan_ec_work(worker, &coder->work);
        if (rc != 0 && rc != -EAGAIN && rc != -ESTALE)
            complain(coder, capstan_session_error(session));
    }
    capstan_ec_worker_destroy(&worker);
    return TOOL_OK;
}

/* Run one worker. If it cannot go on, it ends the process, and the server
 * starts another. */
static void *work(void *arg)
{
    struct coder *coder = arg;
    struct capstan_session *session;
    int rc = TOOL_OK;

    while (rc == TOOL_OK &&
           tool_session_open(coder->place, &session) == TOOL_OK) {
        capstan_session_set_caller(
            session, &(struct capstan_caller){geteuid(), CAPSTAN_JOB_UPKEEP});
        rc = work_a_while(coder, session);
        capstan_session_close(&session);
    }
    _exit(TOOL_FAILED);
}

int coder_run(const struct tool_place *place, const char *server)
{
    static struct coder coders[WORKERS];
    pthread_t thread;
    int rc = 0;

    for (unsigned i = 0; i < WORKERS && rc == 0; i++) {
        coders[i] = (struct coder){
            .place = place, .server = server, .work.is_urgent_only = i == 0};
        rc = pthread_create(&thread, NULL, work, &coders[i]);
    }
    if (rc == 0)
        rc = pthread_join(thread, NULL);
    return tool_fail_command("erasure coding", "cannot start a thread: %s",
                             strerror(rc));
}
