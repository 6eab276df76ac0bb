/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Checks are kept in a ring buffer with three counters: `given` (submitted by
 * the owner), `verified` (verified by the thread) and `told` (reported to the
 * owner). A slot belongs to the thread that moves the next counter past it, so
 * only the counters are shared.
 *
 * The lock: `mutex` guards given, is_ended and calls of wake(); it is never
 * held during verify(). Only the owner uses `told`.
 */
#include "auth/checker.h"

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/err.h"
#include "base/mem.h"
#include "base/thread.h"

#define CHECKS_MAX 512u /* 3.3 MB; a thread verifies some thousands a second */

struct check {
    uint64_t id;
    size_t len;
    int rc;
    uint8_t bond[BOND_HASH_SIZE];
    uint8_t credential[AUTH_CREDENTIAL_MAX + 1];
    struct cred identity;
    char text[AUTH_TEXT_MAX];
};

struct checker {
    struct auth_checker base; /* first */
    const struct checker_kind *kind;
    void (*wake)(void *ctx);
    void *ctx;
    pthread_mutex_t mutex;
    pthread_cond_t is_given;
    atomic_uint nholders; /* owner and thread: the last one frees */
    bool is_ended;
    uint64_t given;
    _Atomic uint64_t verified;
    uint64_t told;
    struct check checks[CHECKS_MAX];
};

static struct check *slot(struct checker *self, uint64_t n)
{
    return &self->checks[n % CHECKS_MAX];
}

static void let_go(struct checker *self)
{
    if (atomic_fetch_sub(&self->nholders, 1) != 1)
        return;
    pthread_cond_destroy(&self->is_given);
    pthread_mutex_destroy(&self->mutex);
    free(self);
}

static void decide(const struct checker *self, struct check *check)
{
    check->text[0] = '\0';
    if (check->len == 0 || check->len > AUTH_CREDENTIAL_MAX) {
        snprintf(check->text, sizeof(check->text),
                 "a credential has 1 to %u bytes, not %zu", AUTH_CREDENTIAL_MAX,
                 check->len);
        check->rc = -EACCES;
        return;
    }
    check->rc = self->kind->verify(check->bond, check->credential, check->len,
                                   &check->identity, check->text);
}

/*
 * Fail all queued checks with the result of `busy`, since each would wait as
 * long again for the silent service. @return the new value of `verified`.
 */
static uint64_t answer_waiting(struct checker *self, const struct check *busy,
                               uint64_t from)
{
    for (; from != self->given; from++) {
        struct check *check = slot(self, from);

        check->rc = busy->rc;
        memcpy(check->text, busy->text, sizeof(check->text));
    }
    return from;
}

/* Verify the next credential. Called with the mutex; drops it meanwhile. */
static void verify_next(struct checker *self)
{
    uint64_t next = self->verified;
    struct check *check = slot(self, next);

    pthread_mutex_unlock(&self->mutex);
    decide(self, check);
    pthread_mutex_lock(&self->mutex);
    next++;
    if (check->rc == -ERR_BUSY)
        next = answer_waiting(self, check, next);
    self->verified = next;
    if (!self->is_ended)
        self->wake(self->ctx);
}

static void *thread_main(void *arg)
{
    struct checker *self = arg;

    pthread_mutex_lock(&self->mutex);
    while (!self->is_ended)
        if (self->verified != self->given)
            verify_next(self);
        else
            pthread_cond_wait(&self->is_given, &self->mutex);
    pthread_mutex_unlock(&self->mutex);
    let_go(self);
    return NULL;
}

int checker_create(const struct checker_kind *kind, void (*wake)(void *ctx),
                   void *ctx, struct auth_checker **checker_out)
{
    struct checker *self = mem_calloc(1, sizeof(*self));
    int rc = 0;

    if (self == NULL)
        return -ENOMEM;
    self->base.driver = kind->driver;
    self->kind = kind;
    self->wake = wake;
    self->ctx = ctx;
    pthread_mutex_init(&self->mutex, NULL);
    pthread_cond_init(&self->is_given, NULL);
    self->nholders = kind->has_thread ? 2 : 1;
    if (kind->has_thread)
        rc = thread_start(NULL, thread_main, self) == 0 ? 0 : -EAGAIN;
    if (rc != 0) {
        self->nholders = 1;
        let_go(self);
        return rc;
    }
    *checker_out = &self->base;
    return 0;
}

void checker_destroy(struct auth_checker *checker)
{
    struct checker *self = (struct checker *)checker;

    if (self == NULL)
        return;
    pthread_mutex_lock(&self->mutex);
    self->is_ended = true;
    pthread_cond_signal(&self->is_given);
    pthread_mutex_unlock(&self->mutex);
    let_go(self);
}

int checker_check(struct auth_checker *checker, uint64_t id,
                  const struct auth_bond *bond, const uint8_t *credential,
                  size_t len)
{
    struct checker *self = (struct checker *)checker;
    size_t kept = len < AUTH_CREDENTIAL_MAX ? len : AUTH_CREDENTIAL_MAX;
    struct check *check = slot(self, self->given);

    if (self->given - self->told == CHECKS_MAX)
        return -ERR_BUSY;
    check->id = id;
    check->len = len;
    bond_hash(bond, check->bond);
    memcpy(check->credential, credential, kept);
    check->credential[kept] = '\0';
    pthread_mutex_lock(&self->mutex);
    self->given++;
    if (self->kind->has_thread)
        pthread_cond_signal(&self->is_given);
    else
        verify_next(self);
    pthread_mutex_unlock(&self->mutex);
    return 0;
}

int checker_poll(struct auth_checker *checker, auth_done_fn *done, void *ctx)
{
    struct checker *self = (struct checker *)checker;
    uint64_t verified = self->verified;
    int n = 0;

    /* A slot is free once it has been told: done() may give new checks. */
    for (; self->told != verified; self->told++, n++) {
        const struct check *check = slot(self, self->told);

        done(ctx, check->id, check->rc, &check->identity, check->text);
    }
    return n;
}
