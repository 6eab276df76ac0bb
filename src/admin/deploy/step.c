/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The caller's side of step.h. Each node's delivery goes through these states,
 * whatever the others do:
 *
 *     no port -> port -> socket, with bytes to send -> delivered
 *
 * Possible failure modes are: srun ends, as for a node that has left the job;
 * Slurm knows a node by another name; the port cannot be reached.
 */
#include "admin/deploy/step.h"

#include <assert.h>
#include <errno.h>
#include <inttypes.h>
#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/sendfile.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "admin/deploy/hosts.h"
#include "base/clock.h"
#include "base/rng.h"
#include "base/thread.h"
#include "console/tool.h"

#define CONNECT_NS (8 * NS_PER_SEC)
#define END_NS (2 * NS_PER_SEC) /* for srun to end, before SIGKILL */
#define SINGLES_MAX 64
#define TEXT_MAX 512

struct delivery {
    struct step_script script;
    char port[8]; /* "": not known yet */
    int socket;   /* -1: none */
    uint64_t connected_ns;
    size_t sent, length; /* the length is that of the script's file */
    int error;           /* errno of the connection, or 0 */
};

struct step {
    pid_t srun; /* 0: it has ended */
    int said_fd;
    off_t heard;         /* bytes of srun's output that are parsed */
    char said[TEXT_MAX]; /* its first line that names no port */
    char token[STEP_TOKEN_LEN + 1];
    unsigned count, references, listeners, singles;
    bool is_kept;
    struct delivery all[];
};

static char *write_command(const struct step *step, const char *srun)
{
    char *text = NULL;
    size_t length;
    FILE *line = open_memstream(&text, &length);

    if (line == NULL)
        return NULL;
    /* No task ends because another one has. */
    fprintf(line,
            "exec %s --kill-on-bad-exit=0 --wait=0 --no-kill --nodes=%u "
            "--ntasks=%u --nodelist=",
            srun, step->count, step->count);
    for (unsigned i = 0; i < step->count; i++) /* names need no quotes */
        fprintf(line, "%s%s", i > 0 ? "," : "", step->all[i].script.node);
    fputs(" sh", line);
    fclose(line);
    return text;
}

static pid_t start_srun(struct step *step, const char *srun,
                        const char *const *variables)
{
    int fd = memfd_create("script", MFD_CLOEXEC);
    FILE *script = fd >= 0 ? fdopen(fd, "w+") : NULL;
    char *line = write_command(step, srun);
    const struct process shell = {.argv = PROCESS_WORDS("/bin/sh", "-c", line),
                                  .variables = variables,
                                  .in = fd,
                                  .out = step->said_fd,
                                  .err = step->said_fd,
                                  .is_detached = true};
    pid_t pid = -errno;

    if (script != NULL && line != NULL) {
        hosts_write_program(script, "part --listen");
        fprintf(script, " <<'END'\n%s\nEND\n", step->token);
        pid = fseek(script, 0, SEEK_SET) == 0 ? process_start(&shell) : -errno;
    }
    if (script != NULL)
        fclose(script);
    else if (fd >= 0)
        close(fd);
    free(line);
    return pid;
}

pid_t step_start(const char *srun, const char *const *variables,
                 const struct step_script *scripts, unsigned count,
                 struct step **step_out)
{
    struct step *step = calloc(1, sizeof(*step) + count * sizeof(*step->all));

    if (step == NULL)
        return tool_fail_memory("srun");
    step->count = step->references = count;
    for (unsigned i = 0; i < count; i++)
        step->all[i] = (struct delivery){.script = scripts[i], .socket = -1};
    snprintf(step->token, sizeof(step->token), "%016" PRIx64 "%016" PRIx64,
             rng_id(), rng_id());
    step->said_fd = memfd_create("said", MFD_CLOEXEC);
    step->srun =
        step->said_fd >= 0 ? start_srun(step, srun, variables) : -errno;
    if (step->srun > 0) {
        *step_out = step;
        return step->srun;
    }
    tool_error("srun", "%s", strerror(-step->srun));
    if (step->said_fd >= 0)
        close(step->said_fd);
    free(step);
    return -1;
}

static void take_line(struct step *step, const char *line)
{
    const char *words = strstr(line, STEP_PORT);
    char node[HOSTS_NAME_MAX], port[sizeof(step->all->port)];

    if (words == NULL ||
        sscanf(words, STEP_PORT "%255s %5[0-9]", node, port) != 2) {
        if (*step->said == '\0')
            snprintf(step->said, sizeof(step->said), "%s", line);
        return;
    }
    step->listeners++;
    for (unsigned i = 0; i < step->count; i++)
        if (strcmp(step->all[i].script.node, node) == 0)
            memcpy(step->all[i].port, port, sizeof(port));
}

/* Parse srun's new lines. Its end is noted first: the output is whole then. */
static void listen_to_srun(struct step *step)
{
    char line[TEXT_MAX];
    ssize_t length;

    if (step->srun != 0 && waitpid(step->srun, NULL, WNOHANG) != 0)
        step->srun = 0;
    while ((length = pread(step->said_fd, line, TEXT_MAX - 1, step->heard)) >
           0) {
        char *end = memchr(line, '\n', (size_t)length);

        if (end == NULL && length < TEXT_MAX - 1)
            return;
        step->heard += end != NULL ? end - line + 1 : length;
        *(end != NULL ? end : line + length) = '\0';
        take_line(step, line);
    }
}

/* @return 0, or a positive errno. */
static int start_connection(struct delivery *to)
{
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM,
                                   .ai_flags = AI_NUMERICSERV};
    struct addrinfo *list;
    struct stat st;
    int rc = 0;

    if (fstat(to->script.fd, &st) != 0)
        return errno;
    if (getaddrinfo(to->script.node, to->port, &hints, &list) != 0)
        return ENXIO;
    to->length = (size_t)st.st_size;
    to->connected_ns = tool_now_ns();
    to->socket =
        socket(list->ai_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (to->socket < 0 ||
        setsockopt(to->socket, IPPROTO_TCP, TCP_NODELAY, &(int){1},
                   sizeof(int)) != 0 ||
        (connect(to->socket, list->ai_addr, list->ai_addrlen) != 0 &&
         errno != EINPROGRESS))
        rc = errno;
    freeaddrinfo(list);
    return rc;
}

/* Send what the socket takes. @return 0 if that is all, or a positive errno. */
static int send_rest(const struct step *step, struct delivery *to)
{
    const char *tail = to->script.tail != NULL ? to->script.tail : "";
    size_t tail_at = STEP_HEAD_LEN + to->length, end = tail_at + strlen(tail);
    char head[2 * STEP_HEAD_LEN];

    snprintf(head, sizeof(head), STEP_HEAD, step->token,
             to->script.is_dialogue ? STEP_DIALOGUE : STEP_OUTPUT,
             end - STEP_HEAD_LEN);
    while (to->sent < end) {
        off_t offset = (off_t)to->sent - STEP_HEAD_LEN;
        ssize_t count;

        if (to->sent < STEP_HEAD_LEN)
            count = send(to->socket, head + to->sent, STEP_HEAD_LEN - to->sent,
                         MSG_NOSIGNAL);
        else if (to->sent < tail_at)
            count = sendfile(to->socket, to->script.fd, &offset,
                             tail_at - to->sent);
        else
            count = send(to->socket, tail + (to->sent - tail_at),
                         end - to->sent, MSG_NOSIGNAL);
        if (count <= 0)
            return count < 0 ? errno : EIO;
        to->sent += (size_t)count;
    }
    return 0;
}

int step_deliver(struct step *step, unsigned index)
{
    struct delivery *to = &step->all[index];
    int socket_fd;

    assert(index < step->count);
    if (*to->port == '\0')
        listen_to_srun(step);
    if (*to->port == '\0')
        return step->srun != 0 && step->listeners < step->count ? -EAGAIN
                                                                : -EHOSTUNREACH;
    if (to->socket >= 0 || (to->error = start_connection(to)) == 0)
        to->error = send_rest(step, to);
    if (to->error == EAGAIN && to->sent == 0 &&
        tool_now_ns() - to->connected_ns > CONNECT_NS)
        to->error = ETIMEDOUT;
    if (to->error != 0)
        return to->error == EAGAIN ? -EAGAIN : -EHOSTUNREACH;
    socket_fd = to->socket;
    to->socket = -1;
    return socket_fd;
}

const char *step_failure(const struct step *step, unsigned index)
{
    if (step->all[index].error != 0)
        return strerror(step->all[index].error);
    return *step->said != '\0' ? step->said : "srun has started no task there";
}

bool step_allows_single(struct step *step)
{
    return step->singles++ < SINGLES_MAX;
}

static void end_srun(pid_t srun)
{
    uint64_t deadline_ns = tool_now_ns() + END_NS;

    kill(-srun, SIGTERM);
    while (waitpid(srun, NULL, WNOHANG) == 0) {
        if (tool_now_ns() > deadline_ns)
            kill(-srun, SIGKILL);
        thread_sleep(10 * NS_PER_MS);
    }
}

void step_put(struct step **step_p, unsigned index, bool is_kept)
{
    struct step *step = *step_p;

    *step_p = NULL;
    assert(step->references > 0);
    if (step->all[index].socket >= 0)
        close(step->all[index].socket);
    step->all[index] = (struct delivery){.script.node = "", .socket = -1};
    step->is_kept |= is_kept;
    if (--step->references > 0)
        return;
    if (step->srun != 0 && waitpid(step->srun, NULL, WNOHANG) == 0 &&
        !step->is_kept)
        end_srun(step->srun);
    close(step->said_fd);
    free(step);
}
