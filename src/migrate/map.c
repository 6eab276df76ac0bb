/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Releases up to 0.9 keep settings in the comments below, and 0.9 reads the
 * fields too. All begin a line, except that the key's counts anywhere. The first
 * counts only on line 1, and the next four only after it.
 *
 * Possible failure modes are: a comment that is damaged, or contradicts a field.
 * The map is refused, since a skipped key would let any server pass.
 */
#include "migrate/map.h"

#include <ctype.h>
#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define DEPLOYMENT "# capstan up: cluster "
#define COPIES "# copies of each target: "
#define ROUND_ROBIN "# ids of targets go round the servers"
#define ETCD_PORT "# members of etcd reach each other at port "
#define ETCD_HOSTS "# members of etcd run on hosts "
#define KEY "# servers prove the key "
#define RESTORED "# restored from the map of version "
#define LEAVING "# takes no copies: server "
#define CARDS "# cards of "
#define CODING "# erasure coding: "
#define SLICES "# slice target "

#define ETCD_ENDING "\nerasure_coding_needs_release_0_5: true\n"
#define ROOT 1 /* libyaml numbers nodes from 1, and 0 is none */
#define WORD_MAX 256

/* After a failure, further steps add nothing. */
struct migration {
    yaml_document_t *document;
    yaml_mark_t mark;               /* the current comment's line */
    int deployment, coding, slices; /* nodes that comments have begun */
    bool has_key, is_changed;
    struct migrate_refusal *refusal;
    int rc;
};

[[gnu::format(printf, 2, 3)]] static void refuse(struct migration *m,
                                                 const char *format, ...)
{
    va_list args;

    if (m->rc != 0)
        return;
    m->rc = -EINVAL;
    m->refusal->line = m->mark.line + 1;
    va_start(args, format);
    vsnprintf(m->refusal->cause, sizeof(m->refusal->cause), format, args);
    va_end(args);
}

/* --- Nodes. Their shape is not checked yet. --- */

static yaml_node_t *node_of(const struct migration *m, int id,
                            yaml_node_type_t type)
{
    yaml_node_t *node = yaml_document_get_node(m->document, id);

    return node != nullptr && node->type == type ? node : nullptr;
}

static const char *text_of(const struct migration *m, int id)
{
    const yaml_node_t *node = node_of(m, id, YAML_SCALAR_NODE);

    return node != nullptr ? (const char *)node->data.scalar.value : "";
}

static int item_of(const struct migration *m, int list, int index)
{
    const yaml_node_t *node = node_of(m, list, YAML_SEQUENCE_NODE);

    return node != nullptr && index < node->data.sequence.items.top -
                                          node->data.sequence.items.start
               ? node->data.sequence.items.start[index]
               : 0;
}

static yaml_node_pair_t *pair_of(const struct migration *m, int mapping,
                                 const char *key)
{
    const yaml_node_t *node = node_of(m, mapping, YAML_MAPPING_NODE);

    if (node == nullptr)
        return nullptr;
    for (auto pair = node->data.mapping.pairs.start;
         pair < node->data.mapping.pairs.top; pair++)
        if (strcmp(text_of(m, pair->key), key) == 0)
            return pair;
    return nullptr;
}

static int value_of(const struct migration *m, int mapping, const char *key)
{
    const yaml_node_pair_t *pair = pair_of(m, mapping, key);

    return pair != nullptr ? pair->value : 0;
}

/* Give a node that was just added the comment's line. */
static int added(struct migration *m, int id)
{
    if (id != 0)
        yaml_document_get_node(m->document, id)->start_mark = m->mark;
    else if (m->rc == 0)
        m->rc = -ENOMEM;
    return id;
}

static int new_text(struct migration *m, const char *text)
{
    return added(m, yaml_document_add_scalar(m->document, nullptr,
                                             (const yaml_char_t *)text, -1,
                                             YAML_ANY_SCALAR_STYLE));
}

static int new_mapping(struct migration *m)
{
    return added(m, yaml_document_add_mapping(m->document, nullptr,
                                              YAML_ANY_MAPPING_STYLE));
}

static void append(struct migration *m, int list, int item)
{
    if (m->rc == 0 &&
        !yaml_document_append_sequence_item(m->document, list, item))
        m->rc = -ENOMEM;
}

/* Make a list of the words in a text, which is overwritten. */
static int new_list(struct migration *m, char *words)
{
    int list = added(m, yaml_document_add_sequence(m->document, nullptr,
                                                   YAML_ANY_SEQUENCE_STYLE));

    for (char *word; (word = strtok_r(words, ", \t", &words)) != nullptr;)
        append(m, list, new_text(m, word));
    return list;
}

/* True if two nodes are equal texts, or equal lists of texts. */
static bool is_same(const struct migration *m, int a, int b)
{
    bool is_same = node_of(m, b, YAML_MAPPING_NODE) == nullptr &&
                   strcmp(text_of(m, a), text_of(m, b)) == 0;

    for (int i = 0; item_of(m, a, i) != 0 || item_of(m, b, i) != 0; i++)
        is_same &= strcmp(text_of(m, item_of(m, a, i)),
                          text_of(m, item_of(m, b, i))) == 0;
    return is_same;
}

/* Add a field, unless the mapping has the same already. @return value. */
static int give(struct migration *m, int mapping, const char *key, int value)
{
    int given = value_of(m, mapping, key), name = new_text(m, key);

    if (given != 0 && !is_same(m, given, value))
        refuse(m,
               "%s: this comment contradicts the field or another comment: "
               "remove one of the two",
               key);
    if (m->rc == 0 && given == 0 &&
        !yaml_document_append_mapping_pair(m->document, mapping, name, value))
        m->rc = -ENOMEM;
    return value;
}

/* Make a mapping of keys, which end with nullptr, and as many words. */
static int new_fields(struct migration *m, const char *const *keys,
                      char words[][WORD_MAX])
{
    int mapping = new_mapping(m);

    for (unsigned i = 0; keys[i] != nullptr; i++)
        give(m, mapping, keys[i], new_text(m, words[i]));
    return mapping;
}

/* --- Comments --- */

static void take_deployment(struct migration *m, const char *rest)
{
    static const char *const keys[] = {"servers", "targets", "stripe_size",
                                       "provider", nullptr};
    char words[4][WORD_MAX];

    if (m->mark.line == 0 &&
        sscanf(rest,
               "%*x servers %20s targets %20s stripe_size %20s provider %63s",
               words[0], words[1], words[2], words[3]) == 4)
        m->deployment = give(m, ROOT, "deployment", new_fields(m, keys, words));
}

static void add_to_deployment(struct migration *m, const char *key, int value)
{
    if (m->deployment != 0)
        give(m, m->deployment, key, value);
}

/* Of several keys the first counts. */
static void take_key(struct migration *m, char *key)
{
    size_t len = 0;

    for (; isxdigit((unsigned char)key[len]); len++)
        key[len] = (char)tolower(key[len]);
    key[len] = '\0';
    if (!m->has_key)
        give(m, ROOT, "server_key", new_text(m, *key != '\0' ? key : "?"));
    m->has_key = true;
}

static void take_leaving(struct migration *m, const char *name)
{
    int servers = value_of(m, ROOT, "servers"), server;

    for (int i = 0; (server = item_of(m, servers, i)) != 0; i++)
        if (*name != '\0' &&
            strcmp(text_of(m, value_of(m, server, "name")), name) == 0)
            give(m, server, "leaving", new_text(m, "true"));
}

/* "ADDRESS: CARD,CARD". Other servers at that address share the first one's.
 * @return false if it names no server's address, as a person's remark may. */
static bool take_cards(struct migration *m, char *rest)
{
    int servers = value_of(m, ROOT, "servers"), server, at = 0;
    char address[WORD_MAX];

    sscanf(rest, " %255[^: \t] :%n", address, &at);
    for (int i = 0; at != 0 && (server = item_of(m, servers, i)) != 0; i++) {
        const char *key = value_of(m, server, "rdma") != 0 ? "rdma" : "node";

        if (strcmp(text_of(m, value_of(m, server, key)), address) == 0) {
            give(m, server, "cards", new_list(m, rest + at));
            return true;
        }
    }
    return false;
}

static void take_coding(struct migration *m, const char *rest)
{
    static const char *const keys[] = {"data_slices", "per_host", "last_target",
                                       nullptr};
    char words[3][WORD_MAX];

    if (sscanf(rest, "%20s data slices, %20s a host, last target %20s",
               words[0], words[1], words[2]) != 3)
        refuse(m, "this comment is not as `capstan ec` wrote it");
    else
        m->coding = give(m, ROOT, "erasure_coding", new_fields(m, keys, words));
    m->slices = give(m, m->coding, "targets", new_list(m, (char[]){""}));
}

static void take_slice_target(struct migration *m, const char *rest)
{
    static const char *const keys[] = {"id",     "state",   "host",
                                       "server", "service", nullptr};
    char words[5][WORD_MAX];
    int at = 0, target;

    sscanf(rest,
           "%20s %15[a-z], host %20[0-9], server %255[^,], service %63[^:]: %n",
           words[0], words[1], words[2], words[3], words[4], &at);
    if (at == 0 || m->slices == 0) {
        refuse(m, "this comment is not as `capstan ec` wrote it");
        return;
    }
    target = new_fields(m, keys, words);
    give(m, target, "directory", new_text(m, rest + at));
    append(m, m->slices, target);
}

/* Return the rest of a line that begins with these words, or nullptr. */
static char *behind(char *line, const char *words)
{
    return strncmp(line, words, strlen(words)) == 0 ? line + strlen(words)
                                                    : nullptr;
}

/* @return true if the line has one of the comments. It is overwritten. */
static bool take_line(struct migration *m, char *line)
{
    char *rest;

    if ((rest = strstr(line, KEY)) != nullptr)
        take_key(m, rest + strlen(KEY));
    else if ((rest = behind(line, DEPLOYMENT)) != nullptr)
        take_deployment(m, rest);
    else if ((rest = behind(line, COPIES)) != nullptr)
        add_to_deployment(m, "copies", new_text(m, rest));
    else if (behind(line, ROUND_ROBIN) != nullptr)
        add_to_deployment(m, "round_robin", new_text(m, "true"));
    else if ((rest = behind(line, ETCD_PORT)) != nullptr)
        add_to_deployment(m, "etcd_port", new_text(m, rest));
    else if ((rest = behind(line, ETCD_HOSTS)) != nullptr)
        add_to_deployment(m, "etcd_hosts", new_list(m, rest));
    else if ((rest = behind(line, RESTORED)) != nullptr)
        give(m, ROOT, "restored_from", new_text(m, rest));
    else if ((rest = behind(line, LEAVING)) != nullptr)
        take_leaving(m, rest);
    else if ((rest = behind(line, CODING)) != nullptr)
        take_coding(m, rest);
    else if ((rest = behind(line, SLICES)) != nullptr)
        take_slice_target(m, rest);
    else
        return (rest = behind(line, CARDS)) != nullptr && take_cards(m, rest);
    return true;
}

static void take_comments(struct migration *m, char *text)
{
    while (m->rc == 0 && *text != '\0') {
        size_t len = strcspn(text, "\n");
        char *line = strndup(text, len - (len > 0 && text[len - 1] == '\r'));

        if (line == nullptr) {
            m->rc = -ENOMEM;
        } else if (strchr(line, '#') != nullptr && take_line(m, line)) {
            *text = ' ';
            m->is_changed = true;
        }
        free(line);
        text += len + (text[len] == '\n');
        m->mark.line++;
    }
}

/* --- Fields without effect --- */

/* Remove a field. @return its value, or 0 if there is none. */
static int drop(struct migration *m, int mapping, const char *key)
{
    yaml_node_pair_t *pair = pair_of(m, mapping, key);
    int value = value_of(m, mapping, key);

    if (pair != nullptr) {
        *pair =
            *--node_of(m, mapping, YAML_MAPPING_NODE)->data.mapping.pairs.top;
        m->is_changed = true;
    }
    return value;
}

static void drop_fields(struct migration *m)
{
    int replicas = drop(m, value_of(m, ROOT, "defaults"), "replicas");
    int servers = value_of(m, ROOT, "servers"), server, entry;

    if (replicas != 0 && strcmp(text_of(m, replicas), "0") != 0 &&
        strcmp(text_of(m, replicas), "1") != 0) {
        m->mark = yaml_document_get_node(m->document, replicas)->start_mark;
        refuse(m,
               "defaults.replicas: %.20s copies are unsupported; only 1 is. To "
               "replicate data, give targets `copies`",
               text_of(m, replicas));
    }
    for (int i = 0; (server = item_of(m, servers, i)) != 0; i++)
        for (int is_copy = 0; is_copy < 2; is_copy++) {
            int list = value_of(m, server, is_copy ? "copies" : "targets");

            for (int j = 0; (entry = item_of(m, list, j)) != 0; j++)
                drop(m, entry, "plan_memory");
        }
}

size_t migrate_map_length(const char *text, size_t len)
{
    size_t ending = strlen(ETCD_ENDING);

    return len >= ending &&
                   memcmp(text + len - ending, ETCD_ENDING, ending) == 0
               ? len - ending
               : len;
}

int migrate_map(yaml_document_t *document, char *text,
                struct migrate_refusal *refusal_out)
{
    struct migration m = {.document = document, .refusal = refusal_out};

    if (node_of(&m, ROOT, YAML_MAPPING_NODE) == nullptr)
        return 0;
    take_comments(&m, text);
    drop_fields(&m);
    return m.rc != 0 ? m.rc : m.is_changed;
}
