/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The registry: a small, consistent key-value store that all servers of a
 * cluster share. It holds which copy serves a target, and the cluster map. A
 * write is a compare-and-swap on the key's version, so of several writers one
 * wins.
 *
 *   etcd.c  etcd, by its JSON interface
 *   tests/doubles has a simulated one: slow, cut off, restarted
 *
 * The happy path: registry_open(); registry_submit() an operation; its done()
 * runs in a registry_poll() later on; registry_close().
 *
 * Possible failure modes are: nobody answers in REGISTRY_TIMEOUT_NS (a PUT may
 * have taken effect, or may yet: read the key again), another version (the
 * outcome says what is there), a refusal.
 *
 * Units    nanoseconds, bytes.
 * Threads  one owner thread a registry; wake() is called by any, and must not
 *          call the registry.
 * Failure  each operation ends exactly once, unless the registry is closed.
 */
#ifndef CAPSTAN_REGISTRY_H
#define CAPSTAN_REGISTRY_H

#include "base/clock.h"

#include <stddef.h>
#include <stdint.h>

#define REGISTRY_TIMEOUT_NS (2 * NS_PER_SEC)
#define REGISTRY_KEY_MAX 64
#define REGISTRY_VALUE_MAX (1u << 20)
#define REGISTRY_TEXT_MAX 256
#define REGISTRY_MAP "map"  /* the key of the cluster map */
#define ETCD_USER "capstan" /* its password: auth_etcd_password() */

struct registry;

enum registry_verb {
    REGISTRY_GET,
    REGISTRY_PUT,
    REGISTRY_LOOK, /* GET of the version: the value need not come */
};

/*
 * An operation. The caller keeps it, and all that it points to, valid until
 * done() runs.
 */
struct registry_op {
    enum registry_verb verb;
    const char *key;   /* within the cluster: "targets/7" */
    const void *value; /* PUT */
    size_t len;
    uint64_t version;     /* PUT: version that the key must have; 0: no key */
    const char *expected; /* PUT: value that the key must have, or NULL;
                             an emptied registry reuses versions */
    const char *guard;    /* PUT: another key, which must have guard_version; or
                          NULL */
    uint64_t guard_version;
    void (*done)(struct registry_op *op);
    void *ctx;

    /* 0; -ESTALE: one of the keys has another version; -ETIMEDOUT,
     * -EHOSTUNREACH, -EACCES, -EIO or -ENOMEM, with a text. */
    int rc;
    struct {
        const char *value; /* in done() only; a NUL follows */
        size_t len;
        uint64_t version; /* 0: there is no such key */
    } found; /* with 0 and -ESTALE: what the key has now; after a PUT that took
                effect the version alone */
    char text[REGISTRY_TEXT_MAX];
    bool
        is_unsettled; /* a member runs but could not decide, as in an election */

    struct registry_op *next; /* this and below belong to the driver */
    void *driver;
    uint64_t due_ns;
};

struct registry_config {
    uint64_t cluster;          /* its id: clusters may share a registry */
    const char *const *places; /* "host:port" of etcd's members; borrowed until
                                  the registry is closed, as all here */
    unsigned places_count;
    const char *user, *password; /* NULL: no authentication */
    const char *secret; /* its path, for certificates (http.h); or NULL */
    bool
        shares_logins; /* with the process's other registries that say so: they have
                           one password. Not for a process that forks */
    bool backs_off; /* etcd: after timeouts, operations get up to 8 s */
    const struct clock *clock;
    uint64_t timeout_ns;     /* etcd: of an operation; 0: REGISTRY_TIMEOUT_NS */
    void (*wake)(void *ctx); /* registry_poll() has work; or NULL */
    void *wake_ctx;
    void *world;     /* simulated: the struct registry_world */
    unsigned member; /* simulated: this caller's number in that world */
};

/* The operations of a driver; none is NULL. */
struct registry_driver {
    int (*open)(const struct registry_config *config,
                struct registry **registry_out);
    void (*close)(struct registry *registry);
    void (*submit)(struct registry *registry, struct registry_op *op);
    int (*poll)(struct registry *registry);
    uint64_t (*next_timer)(const struct registry *registry);
};

/* Drivers embed this first. */
struct registry {
    const struct registry_driver *driver;
};

extern const struct registry_driver registry_etcd;
extern const struct registry_driver registry_sim;

/**
 * Open a registry, without sending a request yet.
 * @return 0, -EINVAL (no places), -ENOMEM, or the errno of a failure to create
 *         a descriptor or thread.
 */
static inline int registry_open(const struct registry_driver *driver,
                                const struct registry_config *config,
                                struct registry **registry_out)
{
    return driver->open(config, registry_out);
}

/** Close the registry. Pending operations are dropped without done(). */
static inline void registry_close(struct registry *registry)
{
    registry->driver->close(registry);
}

static inline void registry_submit(struct registry *registry,
                                   struct registry_op *op)
{
    registry->driver->submit(registry, op);
}

/** Run done() of finished operations. @return operations that ended. */
static inline int registry_poll(struct registry *registry)
{
    return registry->driver->poll(registry);
}

/** Return when registry_poll() must run again; UINT64_MAX: after wake(). */
static inline uint64_t registry_next_timer(const struct registry *registry)
{
    return registry->driver->next_timer(registry);
}

/**
 * Run one operation synchronously, for threads that may block. Its `done` is
 * not called.
 *
 * @param value_out  set to a copy of found.value, which the caller frees, or to
 *                   NULL if there is no such key or no memory. May be NULL.
 * @return op->rc.
 */
int registry_do(struct registry *registry, struct registry_op *op,
                char **value_out);

#endif
