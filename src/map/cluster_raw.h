/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A cluster file between its two readings: the text as the schema found it,
 * every scalar still a string. Private to cluster*.c.
 *
 * Units    none yet; cluster_check.c gives the strings their meaning.
 * Threads  pure; any.
 * Failure  every refusal goes through cluster_refuse(), so that all texts look
 *          alike: "file: line N: field: cause".
 */
#ifndef CAPSTAN_MAP_CLUSTER_RAW_H
#define CAPSTAN_MAP_CLUSTER_RAW_H

#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include "map/cluster.h"

#define CLUSTER_PATH_MAX 160 /* "servers[65534].targets[65534].directory" */

/* The comments of cluster_slices.c begin so. */
#define NOTE_CODING "# erasure coding: "
#define NOTE_SLICES "# slice target "
#define NOTE_CARDS "# cards of " /* those of cluster_cards.c */
#define NOTE_CARDS_MAX 1024

struct raw_target {
    char *id;
    char *copy;     /* NULL: not given */
    char *replaces; /* the same */
    char *discards; /* the same */
    char *fill_mib_s; /* the same */
    char *service;
    char *directory;
    char *device;   /* NULL: not given */
    char *buffered; /* the same */
    char *plan_memory; /* the same */
};

struct raw_server {
    char *name;
    char *node;
    char *rdma;    /* NULL: not given */
    char *metrics; /* the same */
    char *directory; /* the same */
    char **disks;
    unsigned disks_count;
    char **discards;
    unsigned discards_count;
    struct raw_target *targets;
    unsigned targets_count;
    struct raw_target *copies;
    unsigned copies_count;
    bool is_leaving; /* for the writer; a comment tells the reader */
    char *leaving;   /* cluster_fields.c, as the next */
    char **cards;
    unsigned cards_count;
};

struct raw_slice_target {
    uint16_t id;
    enum slice_state state;
    unsigned host;
    char *server, *service, *directory;
};

/* The mappings of cluster_fields.c. */
struct raw_slice_fields {
    char *id, *state, *host, *server, *service, *directory;
};

struct raw_coding {
    char *data_slices, *per_host, *last_target;
    struct raw_slice_fields *targets;
    unsigned targets_count;
};

struct raw_deployment {
    char *servers, *targets, *stripe_size, *provider;
    char *copies, *round_robin, *etcd_port; /* each NULL: not given */
    char **etcd_hosts;
    unsigned etcd_hosts_count;
};

struct raw_defaults {
    char *stripe_size; /* each NULL: not given */
    char *width;
    char *replicas;
    char *fill_mib_s;
};

struct raw_cluster {
    char *cluster;
    char *version;  /* NULL: not given */
    char *provider; /* NULL: not given */
    char *rdma_provider; /* the same */
    char *auth;     /* the same */
    char *secret;   /* the same */
    char *root_squash; /* the same */
    char **admins;
    unsigned admins_count;
    char **etcd;
    unsigned etcd_count;
    char **generations;
    unsigned generations_count;
    struct raw_defaults defaults;
    struct raw_server *servers;
    unsigned servers_count;
    struct cluster_deployment deployment; /* for the writer: cluster_notes.c */
    uint64_t restored_from;               /* the same */
    char key[AUTH_KEY_SIZE];              /* the same */
    char **cards;                         /* for the writer: new comments */
    unsigned cards_count;
    struct cluster_coding coding;
    struct raw_slice_target *slice_targets;
    unsigned nslice_targets;
    char *server_key; /* these four for cluster_fields.c; NULL: not given */
    char *restored_field;
    struct raw_deployment *deployment_field;
    struct raw_coding *erasure_coding;
};

/* The text being read and where to say why it is refused. */
struct cluster_source {
    const char *name; /* stands for the file */
    const char *yaml;
    size_t len;
    char *text; /* CLUSTER_TEXT_MAX bytes */
};

/**
 * Read the structure: mappings, sequences, known and missing fields.
 *
 * @param raw_out  set on success only; ended with cluster_raw_destroy().
 * @return 0, -EINVAL (the text says why) or -ENOMEM.
 */
int cluster_raw_load(const struct cluster_source *source,
                     struct raw_cluster **raw_out);

/** Free *raw_p and set it to NULL. A NULL *raw_p is allowed. */
void cluster_raw_destroy(struct raw_cluster **raw_p);

/**
 * Give the strings their meaning. Strings that end up in the map are moved out
 * of the raw form.
 *
 * @param cluster  zeroed; after a failure partly filled, still good for
 *                 cluster_destroy().
 * @return 0, -EINVAL (the text says why) or -ENOMEM.
 */
int cluster_check(const struct cluster_source *source, struct raw_cluster *raw,
                  struct cluster *cluster);

/** Find the target of each copy, show that they lie on different servers, and
 *  number them. The targets are known and ordered. @return 0 or -EINVAL. */
int cluster_check_copies(const struct cluster_source *source,
                         struct cluster *cluster);

/** The same for `generations`. @return 0 or -EINVAL. */
int cluster_check_generations(const struct cluster_source *source,
                              const struct raw_cluster *raw,
                              struct cluster *cluster);

/** Take a server's `directory`, `disks` and `discards`. Its entries are known.
 *  @return 0, -EINVAL or -ENOMEM. */
int cluster_check_disks(const struct cluster_source *source, unsigned index,
                        const struct raw_server *raw,
                        struct cluster_server *server);

/** Append a copy of a text. @return 0 or -ENOMEM. */
int cluster_list_add(char ***list, unsigned *count, const char *text);
void cluster_list_clear(char ***list, unsigned *count);

/** Write a file that reads the same. Lines of `old` that begin with # come
 *  first. @return 0; -EINVAL: some text has a control character; -ENOMEM. */
int cluster_raw_write(const struct raw_cluster *raw, const char *old,
                      char **text_out);

/** True if a text, or a file, has a field that stands for a comment. */
bool cluster_raw_has_fields(const struct raw_cluster *raw);
bool cluster_file_has_fields(const char *path);

/** Rewrite a text with comments in place of those fields.
 *  @param plain  what the text says without them. @return 0, -EINVAL, -ENOMEM. */
int cluster_fields_to_notes(const struct cluster_source *source,
                            const struct cluster *plain, char **text_out);

/** Write those comments of a text for which there is no field. */
void cluster_remarks_write(FILE *out, const char *text);

/** Read what the comments of a map's text say. Its servers are known. */
void cluster_notes_read(struct cluster *cluster);
void cluster_deployment_read(const char *text, struct cluster_deployment *out);

/** Write these comments, and people's own of `old`. */
void cluster_notes_write(FILE *out, const struct raw_cluster *raw, const char *old);

/** Give the servers their cards, from cluster->text. @return 0, -EINVAL, -ENOMEM. */
int cluster_check_cards(const struct cluster_source *source,
                        struct cluster *cluster);

/** Add the comment for an edit's cards, if it has any. @return 0 or -ENOMEM. */
int cluster_raw_cards_add(struct raw_cluster *raw,
                          const struct cluster_edit *edit);

/** True if such a new comment takes the place of this line. */
bool cluster_raw_cards_replace(const struct raw_cluster *raw, const char *line);

/** Read the comments on slice targets. @return 0, -EINVAL or -ENOMEM. */
int cluster_raw_slices_read(const struct cluster_source *source, struct raw_cluster *raw);
void cluster_raw_slices_write(FILE *out, const struct raw_cluster *raw);

/** Append a slice target, with copies of its strings. @return 0 or -ENOMEM. */
int cluster_raw_slice_add(struct raw_cluster *raw, const struct raw_slice_target *target);
void cluster_raw_slice_fini(struct raw_slice_target *target);

/** The last part of cluster_check(), which adds the slice targets. */
int cluster_check_slices(const struct cluster_source *source, struct raw_cluster *raw, struct cluster *cluster);

/** Return a text's length without what cluster_text_for_etcd() has added. */
size_t cluster_unguarded_len(const char *yaml, size_t len);

/** The part of cluster_check() that is about who may do what. */
int cluster_check_auth(const struct cluster_source *source,
                       const struct raw_cluster *raw,
                       struct cluster_auth *auth);

/** Read an unsigned number whole, or not at all. @return 0 or -EINVAL. */
int cluster_number(const struct cluster_source *source, const char *path,
                   const char *text, uint64_t min, uint64_t max,
                   uint64_t *value_out);

/** Read `true` or `false`. @return 0 or -EINVAL. */
int cluster_truth(const struct cluster_source *source, const char *path,
                  const char *text, bool *value_out);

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
