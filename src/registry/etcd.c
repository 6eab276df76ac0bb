/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A registry in etcd, by its JSON interface.
 *
 * The happy path: the owner hands operations to the registry's thread, which
 * runs them in order, one request each, and queues them for the owner's next
 * registry_poll(). GET is a linearizable range; PUT is a transaction that
 * compares the key's mod_revision, which is our version.
 *
 * Members are tried in turn, first the one that answered last. A request that a
 * member cannot have read goes to the next one, and so does a failed GET. A PUT
 * that may have been read is not repeated: the second answer would not tell
 * whether the first one had taken effect. It ends with -ETIMEDOUT.
 *
 * With a password each request carries a token, which etcd forgets after five
 * minutes without use or when it restarts. It then refuses the request, and the
 * thread logs in again. The thread also does so after a timeout: a token names
 * a position in etcd's log, for which an etcd that has lost its data would
 * wait.
 *
 * A login costs etcd a bcrypt hash, which it finishes even if the caller has
 * given up. Many timed-out logins would delay each other for ever. So a server
 * runs one login at a time for each member, and all waiting threads share its
 * token. After a timeout the next login gets more time, beyond its operation's.
 *
 * etcd also finishes the TLS handshakes that callers have given up. If it is
 * short of processors, those who ask again at once keep it busy with nothing
 * else. With `backs_off`, an operation that fails slowly therefore doubles the
 * limits of the next ones, until a member answers promptly.
 */
#include "base/thread.h"
#include "registry/etcd_json.h"
#include "registry/http.h"
#include "registry/registry.h"

#include "base/fd.h"
#include "base/mem.h"

#include <errno.h>
#include <inttypes.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/eventfd.h>
#include <time.h>
#include <unistd.h>
#include <utlist.h>

#define CONNECT_MS 500 /* while there is another member to ask */
#define ATTEMPT_MIN_NS (300 * NS_PER_MS)
#define BACKOFF_MAX 2u /* doublings of the limits */
#define POLL_NS NS_PER_MS
#define LOGINS 8u /* members whose logins do not wait for each other */
#define LOGIN_MAX_NS (8 * NS_PER_SEC)
#define KEY_MAX (REGISTRY_KEY_MAX + 32)

struct etcd {
    struct registry registry; /* first */
    struct registry_config config;
    pthread_t thread;
    int stop_fd; /* becomes readable when close() stops the thread */

    /* Used only by the thread. */
    struct http *http;
    unsigned member;  /* index of the member to try first */
    unsigned backoff; /* doublings of the limits */
    char token[ETCD_TOKEN_MAX];

    pthread_mutex_t mutex; /* guards what follows */
    pthread_cond_t is_given;
    struct registry_op *given; /* submitted, in order; the first may run */
    struct registry_op *ended;
    bool is_closed;
};

/*
 * One request.
 */

/* One try of an operation, at one member. */
struct attempt {
    struct etcd *self;
    struct registry_op *op;
    const char *place;
    uint64_t due_ns;
    bool is_last;
};

[[gnu::format(printf, 3, 4)]] static int fail(struct attempt *attempt, int rc,
                                              const char *format, ...)
{
    char *text = attempt->op->text;
    va_list args;
    int len = snprintf(text, REGISTRY_TEXT_MAX, "etcd %.80s: ", attempt->place);

    va_start(args, format);
    vsnprintf(text + len, REGISTRY_TEXT_MAX - (size_t)len, format, args);
    va_end(args);
    return rc;
}

static int take_refusal(struct attempt *attempt,
                        const struct etcd_answer *answer)
{
    switch (answer->code) {
    case ETCD_OK:
        return 0;
    case ETCD_INVALID:
    case ETCD_UNKNOWN_USER:
    case ETCD_DENIED:
        return fail(attempt, -EACCES, "%s", answer->text);
    case ETCD_NOT_SO:
        return fail(attempt, -EACCES,
                    "%s, so whoever reaches it could change who serves",
                    answer->text);
    case ETCD_UNAVAILABLE:
    case ETCD_LATE:
        attempt->op->is_unsettled = true;
        return fail(attempt,
                    strstr(answer->text, "no leader") != NULL ? -EHOSTUNREACH
                                                              : -ETIMEDOUT,
                    "%s", answer->text);
    default:
        return fail(attempt, -EIO, "%s", answer->text);
    }
}

/*
 * Send a request to the member, and parse its answer. Frees `body`.
 * @return 0 if etcd accepted it; -EHOSTUNREACH: nothing was done; -ETIMEDOUT:
 *         the outcome is unknown; -EACCES, -EIO, -ENOMEM or -ECANCELED.
 */
static int ask(struct attempt *attempt, const char *path, char *body,
               struct etcd_answer *answer)
{
    uint64_t now_ns = clock_now(attempt->self->config.clock);
    uint64_t left_ms =
        attempt->due_ns > now_ns ? (attempt->due_ns - now_ns) / NS_PER_MS : 0;
    uint64_t connect_ms = CONNECT_MS << attempt->self->backoff;
    const struct http_request request = {
        .place = attempt->place,
        .secret = attempt->self->config.secret,
        .path = path,
        .token = attempt->self->token,
        .body = body,
        .connect_ms =
            attempt->is_last || left_ms < connect_ms ? left_ms : connect_ms,
        .limit_ms = left_ms};
    struct http_reply reply;
    int rc;

    if (body == NULL)
        return fail(attempt, -ENOMEM, "no memory");
    /* 0 would be no limit. */
    if (left_ms == 0) {
        free(body);
        return fail(attempt, -ETIMEDOUT, "no time was left to ask it");
    }
    rc = http_post(attempt->self->http, &request, &reply);
    free(body);
    attempt->op->is_unsettled |= rc == -ETIMEDOUT;
    if (rc != 0)
        return fail(attempt, rc, "%s", reply.text);
    rc =
        etcd_json_read(reply.body != NULL ? reply.body : "", reply.len, answer);
    free(reply.body);
    if (rc != 0)
        return rc == -ENOMEM
                   ? fail(attempt, rc, "no memory")
                   : fail(attempt, -EHOSTUNREACH, "this is not etcd 3.4");
    return take_refusal(attempt, answer);
}

static int authenticate(struct attempt *attempt)
{
    struct etcd *self = attempt->self;
    struct etcd_answer answer;
    int rc =
        ask(attempt, "/v3/auth/authenticate",
            etcd_json_login(self->config.user, self->config.password), &answer);
    if (rc == 0)
        memcpy(self->token, answer.token, sizeof(self->token));
    return rc;
}

/* The logins that the threads of this process share, by member. */
static struct login {
    bool is_running;
    uint64_t nended;
    uint64_t limit_ns;          /* of the next, after a late one; else 0 */
    char token[ETCD_TOKEN_MAX]; /* of the last; "": it has failed */
} logins[LOGINS];
static pthread_mutex_t logins_mutex = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t login_has_ended;

[[gnu::constructor]] static void init_logins(void)
{
    thread_cond_init(&login_has_ended);
}

/*
 * Wait for another thread's login. Called with logins_mutex held.
 * @return 0 (we have its token), 1 (no login runs now) or -ETIMEDOUT.
 */
static int await_login(struct attempt *attempt, const struct login *login)
{
    struct etcd *self = attempt->self;
    const uint64_t nended = login->nended;
    const uint64_t now_ns = clock_now(self->config.clock);
    const struct timespec due =
        thread_due(attempt->due_ns > now_ns ? attempt->due_ns - now_ns : 0);

    while (login->nended == nended || login->token[0] == '\0') {
        if (!login->is_running)
            return 1;
        if (pthread_cond_timedwait(&login_has_ended, &logins_mutex, &due) != 0)
            return fail(attempt, -ETIMEDOUT, "a login has no answer in time");
    }
    memcpy(self->token, login->token, sizeof(self->token));
    return 0;
}

/*
 * Log in for all waiting threads. Called with logins_mutex, which it drops
 * meanwhile.
 */
static int run_login(struct attempt attempt, struct login *login)
{
    const uint64_t now_ns = clock_now(attempt.self->config.clock);
    int rc;

    if (now_ns + login->limit_ns > attempt.due_ns && login->limit_ns > 0) {
        attempt.due_ns = now_ns + login->limit_ns;
        attempt.is_last = false; /* a connection takes no longer for that */
    }
    login->is_running = true;
    pthread_mutex_unlock(&logins_mutex);
    rc = authenticate(&attempt);
    pthread_mutex_lock(&logins_mutex);
    if (rc != -ETIMEDOUT)
        login->limit_ns = 0;
    else if (login->limit_ns < LOGIN_MAX_NS)
        login->limit_ns =
            login->limit_ns > 0 ? 2 * login->limit_ns : REGISTRY_TIMEOUT_NS;
    memcpy(login->token, attempt.self->token, sizeof(login->token));
    login->is_running = false;
    login->nended++;
    pthread_cond_broadcast(&login_has_ended);
    return rc;
}

static int log_in(struct attempt *attempt)
{
    struct etcd *self = attempt->self;
    struct login *login = &logins[self->member % LOGINS];
    int rc;

    self->token[0] = '\0';
    if (self->config.shares_logins) {
        pthread_mutex_lock(&logins_mutex);
        rc = await_login(attempt, login);
        if (rc > 0)
            rc = run_login(*attempt, login);
        pthread_mutex_unlock(&logins_mutex);
    } else {
        rc = authenticate(attempt);
    }
    return rc == -ETIMEDOUT ? -EHOSTUNREACH : rc;
}

/*
 * One operation.
 */

static void write_key(const struct attempt *attempt, const char *key,
                      char out[KEY_MAX])
{
    snprintf(out, KEY_MAX, "capstan/%" PRIx64 "/%s",
             attempt->self->config.cluster, key);
}

static int ask_op(struct attempt *attempt, struct etcd_answer *answer)
{
    const struct registry_op *op = attempt->op;
    char key[KEY_MAX], guard[KEY_MAX];
    const struct etcd_condition conditions[] = {
        {key, op->version, op->expected}, {guard, op->guard_version, NULL}};

    write_key(attempt, op->key, key);
    if (op->guard != NULL)
        write_key(attempt, op->guard, guard);
    if (op->verb != REGISTRY_PUT)
        return ask(attempt, "/v3/kv/range",
                   etcd_json_get(key, op->verb == REGISTRY_GET), answer);
    return ask(attempt, "/v3/kv/txn",
               etcd_json_put(conditions, op->guard != NULL ? 2 : 1, op->value,
                             op->len),
               answer);
}

static void take_answer(struct registry_op *op,
                        const struct etcd_answer *answer)
{
    op->driver = answer->value;
    op->found.value = answer->value;
    op->found.len = answer->len;
    op->found.version = answer->version;
    op->text[0] = '\0';
}

static int ask_member(struct attempt *attempt)
{
    struct etcd *self = attempt->self;
    bool is_known = self->token[0] != '\0';
    bool has_time = clock_now(self->config.clock) + NS_PER_MS < attempt->due_ns;
    struct etcd_answer answer;
    int rc = 0;

    if (self->config.password != NULL && !is_known)
        rc = has_time
                 ? log_in(attempt)
                 : fail(attempt, -EHOSTUNREACH, "no time was left to ask it");
    if (rc == 0)
        rc = ask_op(attempt, &answer);
    if (rc == -EACCES && is_known) { /* etcd may have forgotten the token */
        is_known = false;
        rc = log_in(attempt);
        if (rc == 0)
            rc = ask_op(attempt, &answer);
    }
    /* A login may have used up the time, which says nothing against its token. */
    if (rc == -ETIMEDOUT && is_known && has_time)
        self->token[0] = '\0';
    if (rc != 0)
        return rc;
    take_answer(attempt->op, &answer);
    return attempt->op->verb != REGISTRY_PUT || answer.is_done ? 0 : -ESTALE;
}

/* True if an operation that failed with rc may be tried at the next member. */
static bool may_go_on(const struct registry_op *op, int rc)
{
    return rc == -EHOSTUNREACH ||
           (op->verb != REGISTRY_PUT && (rc == -ETIMEDOUT || rc == -EIO));
}

/*
 * Try an operation at the members in turn. Each but the last gets half of the
 * remaining time, unless that is too little for a request. The next operation
 * goes on with the members that got no time.
 */
static void carry_out(struct etcd *self, struct registry_op *op)
{
    const struct registry_config *config = &self->config;
    bool was_slow = false;

    op->due_ns += (REGISTRY_TIMEOUT_NS << self->backoff) - REGISTRY_TIMEOUT_NS;
    for (unsigned left = config->places_count; left > 0; left--) {
        uint64_t now_ns = clock_now(config->clock);
        struct attempt attempt = {.self = self,
                                  .op = op,
                                  .place = config->places[self->member],
                                  .due_ns = op->due_ns,
                                  .is_last = left == 1};

        if (left > 1 && now_ns + 2 * ATTEMPT_MIN_NS < op->due_ns)
            attempt.due_ns = now_ns + (op->due_ns - now_ns) / 2;
        op->rc = ask_member(&attempt);
        if (clock_now(config->clock) - now_ns >= CONNECT_MS * NS_PER_MS)
            was_slow = true;
        else if (op->rc == 0)
            self->backoff = 0;
        if (op->rc == 0 || op->rc == -ESTALE || op->rc == -EACCES)
            return;
        self->member = (self->member + 1) % config->places_count;
        if (!may_go_on(op, op->rc) ||
            clock_now(config->clock) + ATTEMPT_MIN_NS / 10 > op->due_ns)
            break;
    }
    if (was_slow && config->backs_off && self->backoff < BACKOFF_MAX)
        self->backoff++;
}

/*
 * The thread, and its owner.
 */

static struct etcd *self_of(struct registry *registry)
{
    return (struct etcd *)registry;
}

static void *thread_main(void *arg)
{
    struct etcd *self = arg;
    struct registry_op *op;

    pthread_mutex_lock(&self->mutex);
    while (!self->is_closed) {
        op = self->given;
        if (op == NULL) {
            pthread_cond_wait(&self->is_given, &self->mutex);
            continue;
        }
        pthread_mutex_unlock(&self->mutex);
        carry_out(self, op);
        pthread_mutex_lock(&self->mutex);
        LL_DELETE(self->given, op);
        LL_APPEND(self->ended, op);
        if (!self->is_closed && self->config.wake != NULL)
            self->config.wake(self->config.wake_ctx);
    }
    pthread_mutex_unlock(&self->mutex);
    return NULL;
}

static int etcd_open(const struct registry_config *config,
                     struct registry **registry_out)
{
    struct etcd *self;
    int rc = -ENOMEM;

    if (config->places_count == 0)
        return -EINVAL;
    self = mem_calloc(1, sizeof(*self));
    if (self == NULL)
        return -ENOMEM;
    self->registry.driver = &registry_etcd;
    self->config = *config;
    pthread_mutex_init(&self->mutex, NULL);
    pthread_cond_init(&self->is_given, NULL);
    self->stop_fd = fd_keep(eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK));
    if (self->stop_fd < 0) {
        rc = -errno;
        goto err_fd;
    }
    self->http = http_create(self->stop_fd);
    if (self->http == NULL)
        goto err_http;
    rc = thread_start(&self->thread, thread_main, self);
    if (rc != 0)
        goto err_thread;
    *registry_out = &self->registry;
    return 0;

err_thread:
    http_destroy(self->http);
err_http:
    close(self->stop_fd);
err_fd:
    free(self);
    return rc;
}

static void etcd_close(struct registry *registry)
{
    struct etcd *self = self_of(registry);
    struct registry_op *op;

    pthread_mutex_lock(&self->mutex);
    self->is_closed = true;
    pthread_cond_signal(&self->is_given);
    pthread_mutex_unlock(&self->mutex);
    eventfd_write(self->stop_fd, 1);
    pthread_join(self->thread, NULL);
    LL_FOREACH (self->ended, op)
        free(op->driver);
    http_destroy(self->http);
    close(self->stop_fd);
    pthread_cond_destroy(&self->is_given);
    pthread_mutex_destroy(&self->mutex);
    free(self);
}

static void etcd_submit(struct registry *registry, struct registry_op *op)
{
    struct etcd *self = self_of(registry);

    op->driver = NULL;
    op->is_unsettled = false;
    op->found.value = NULL;
    op->found.len = 0;
    op->found.version = 0;
    op->due_ns = clock_now(self->config.clock) + (self->config.timeout_ns != 0
                                                      ? self->config.timeout_ns
                                                      : REGISTRY_TIMEOUT_NS);
    pthread_mutex_lock(&self->mutex);
    LL_APPEND(self->given, op);
    pthread_cond_signal(&self->is_given);
    pthread_mutex_unlock(&self->mutex);
}

static int etcd_poll(struct registry *registry)
{
    struct etcd *self = self_of(registry);
    struct registry_op *ended, *op;
    int n = 0;

    pthread_mutex_lock(&self->mutex);
    ended = self->ended;
    self->ended = NULL;
    pthread_mutex_unlock(&self->mutex);
    for (; (op = ended) != NULL; n++) {
        char *value = op->driver;

        ended = op->next; /* done() may submit it again */
        op->done(op);
        free(value);
    }
    return n;
}

static uint64_t etcd_next_timer(const struct registry *registry)
{
    const struct etcd *self = (const struct etcd *)registry;

    return self->config.wake != NULL ? UINT64_MAX
                                     : clock_now(self->config.clock) + POLL_NS;
}

const struct registry_driver registry_etcd = {
    .open = etcd_open,
    .close = etcd_close,
    .submit = etcd_submit,
    .poll = etcd_poll,
    .next_timer = etcd_next_timer,
};
