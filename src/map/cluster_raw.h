/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A cluster file between its text and its meaning: a struct for each mapping, a
 * string for each scalar, and NULL for a field that is not given. One table
 * (cluster_fields.c) tells the reader and the writer which fields there are.
 * Private to src/map.
 *
 * Units    none yet; cluster_check.c gives the strings their meaning.
 * Threads  pure; any.
 * Failure  every refusal goes through cluster_refuse(), so that all texts look
 *          alike: "file: line N: field: cause".
 */
#ifndef CAPSTAN_MAP_CLUSTER_RAW_H
#define CAPSTAN_MAP_CLUSTER_RAW_H

#include <limits.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>

#include "map/cluster.h"

#define CLUSTER_PATH_MAX 160 /* "servers[65534].targets[65534].directory" */

struct raw_target {
    char *id, *service, *directory;
    char *copy, *replaces, *discards, *fill_mib_s, *device, *buffered;
    char *state, *host, *server; /* a slice target has these instead */
};

struct raw_server {
    char *name, *node, *rdma, *metrics, *directory, *leaving;
    char **cards, **disks, **discards;
    unsigned cards_count, disks_count, discards_count;
    struct raw_target *targets, *copies;
    unsigned targets_count, copies_count;
};

struct raw_coding {
    char *data_slices, *per_host, *last_target;
    struct raw_target *targets;
    unsigned targets_count;
};

struct raw_deployment {
    char *servers, *targets, *copies, *round_robin, *stripe_size, *provider;
    char *etcd_port;
    char **etcd_hosts;
    unsigned etcd_hosts_count;
};

struct raw_defaults {
    char *stripe_size, *width, *fill_mib_s;
};

struct raw_cluster {
    char *cluster, *version, *restored_from, *provider, *rdma_provider;
    char *auth, *secret, *server_key, *root_squash;
    char **admins, **etcd, **generations;
    unsigned admins_count, etcd_count, generations_count;
    struct raw_deployment deployment;
    struct raw_defaults defaults;
    struct raw_coding erasure_coding;
    struct raw_server *servers;
    unsigned servers_count;
};

enum field_kind {
    FIELD_TEXT,   /* not empty */
    FIELD_ANY,    /* a text that may be empty */
    FIELD_PATH,   /* begins with / */
    FIELD_WORD,   /* one of a few, which need no quotes */
    FIELD_NUMBER, /* decimal */
    FIELD_TRUTH,  /* "true" or "false", whatever the file's spelling */
    FIELD_MAPPING,
};

/* A row of a mapping's table. The last row has no name. */
struct cluster_field {
    const char *name;
    size_t
        offset; /* of the value in the mapping's struct, or of a list's array */
    size_t count_offset; /* of a list's count; 0: the field is no list */
    size_t size;         /* of the value, or of a list's item */
    enum field_kind kind;
    bool is_required;
    uint64_t min, max;                  /* FIELD_NUMBER */
    const struct cluster_field *fields; /* FIELD_MAPPING */
};

extern const struct cluster_field cluster_fields[], cluster_server_fields[],
    cluster_target_fields[], cluster_slice_fields[],
    cluster_deployment_fields[];

/** Return the address of a field's values in a struct: one, or a list's items. */
char *cluster_field_values(const struct cluster_field *field,
                           const void *mapping, unsigned *count_out);

/** Free what a field of a struct holds, and zero it. */
void cluster_field_clear(const struct cluster_field *field, void *mapping);

/** The same for all fields of a table. */
void cluster_raw_clear(const struct cluster_field *fields, void *mapping);

/** Free *raw_p and set it to NULL. A NULL *raw_p is allowed. */
void cluster_raw_destroy(struct raw_cluster **raw_p);

/** Return the value of a FIELD_NUMBER, or 0 if it is not given. */
static inline uint64_t raw_number(const char *text)
{
    return text != NULL ? strtoull(text, NULL, 10) : 0;
}

static inline bool raw_is_true(const char *text)
{
    return text != NULL && *text == 't';
}

/** Return the address to which a server's cards belong. */
static inline const char *raw_address(const struct raw_server *server)
{
    return server->rdma != NULL ? server->rdma : server->node;
}

/* The text being read, and where to say why it is refused. The caller sets the
 * first three members, and zeroes the rest. */
struct cluster_source {
    const char *name; /* stands for the file */
    char *text;       /* CLUSTER_TEXT_MAX bytes */
    bool may_cut;     /* ignore the lines from the first on that is no YAML */
    char *yaml;       /* a copy */
    struct yaml_document_s *document;
    bool
        is_changed; /* migrated or respelled: `yaml` is good for its remarks only */
};

/**
 * Read the fields, in the order of their table, and check each by its kind.
 *
 * @param raw_out  always set, and ended with cluster_raw_destroy(). After a
 *                 failure it has the fields before the faulty one, or is NULL.
 * @return 0, -EINVAL (the text says why) or -ENOMEM. In each case the source is
 *         ended with cluster_source_fini().
 */
int cluster_raw_read(struct cluster_source *source, const char *yaml,
                     size_t len, struct raw_cluster **raw_out);
void cluster_source_fini(struct cluster_source *source);

/** Write a file that reads the same. Lines of `old` that begin with # come first.
 *  @return 0; -EINVAL: some text has a control character or is no UTF-8; -ENOMEM. */
int cluster_raw_write(const struct raw_cluster *raw, const char *old,
                      char **text_out);

/**
 * Give the strings of cluster->raw their meaning. The map borrows them.
 *
 * @param cluster  otherwise zeroed; after a failure partly filled, still good
 *                 for cluster_destroy().
 * @return 0, -EINVAL (the text says why) or -ENOMEM.
 */
int cluster_check(const struct cluster_source *source, struct cluster *cluster);

/* Its parts. Each relies on those before it, and all but the first two on the
 * servers and targets. */
int cluster_check_deployment(const struct cluster_source *source,
                             struct cluster *cluster);
int cluster_check_auth(const struct cluster_source *source,
                       struct cluster *cluster);
int cluster_check_copies(const struct cluster_source *source,
                         struct cluster *cluster);
int cluster_check_generations(const struct cluster_source *source,
                              struct cluster *cluster);
int cluster_check_slices(const struct cluster_source *source,
                         struct cluster *cluster);
int cluster_check_cards(const struct cluster_source *source,
                        struct cluster *cluster);

/** Return a server's first disk for new copies: its `directory`, or else the parent
 *  of its first entry's directory, unless that entry has a device; or NULL. */
const char *cluster_first_disk(const struct raw_server *raw,
                               char path[PATH_MAX]);

/** Take a server's `directory` and `disks`. @return 0 or -ENOMEM. */
int cluster_take_disks(const struct raw_server *raw,
                       struct cluster_server *server);

/** Append a copy of a text. @return 0 or -ENOMEM. */
int cluster_list_add(char ***list, unsigned *count, const char *text);
void cluster_list_clear(char ***list, unsigned *count);

/** Check that a text is a whole decimal number in a range. @return 0 or -EINVAL. */
int cluster_check_number(const struct cluster_source *source, const char *path,
                         const char *text, uint64_t min, uint64_t max);

/**
 * Write why a file is refused, with the line on which the field stands, or if
 * it is missing, the line of what should hold it.
 *
 * @param path  e.g. "servers[1].targets[0].id"; "" for the file as a whole.
 * @return -EINVAL, always.
 */
[[gnu::format(printf, 3, 4)]] int
cluster_refuse(const struct cluster_source *source, const char *path,
               const char *format, ...);

#endif
