/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Reads the fields that stand for comments: `server_key`, `restored_from`,
 * `deployment`, `erasure_coding`, and a server's `cards` and `leaving`.
 *
 * Tools that rewrite YAML drop comments, but releases up to 0.7 refuse these
 * fields. So only files have them. They become comments when the file is read,
 * and that text is what etcd, the servers and their clients get.
 *
 * Possible failure modes are: a malformed value; a comment that contradicts a
 * field. The file is refused.
 */
#include "map/cluster_raw.h"

#include "base/nic.h"
#include "map/slices.h"

#include <errno.h>
#include <limits.h>
#include <string.h>

#define OTHER_COMMENT "a comment says otherwise: remove one of the two"
#define ALSO_COMMENT "is given in comments too: remove those"

/* After the first refusal, further steps change nothing of it. */
struct field_reader {
    const struct cluster_source *source;
    const struct cluster *plain; /* the map without these fields */
    struct raw_cluster *raw;
    char parent[64]; /* the path of the current mapping, with a dot */
    char path[CLUSTER_PATH_MAX];
    int rc;
};

static const char *field_path(struct field_reader *reader, const char *name)
{
    snprintf(reader->path, sizeof(reader->path), "%s%s", reader->parent, name);
    return reader->path;
}

static void demand(struct field_reader *reader, bool holds, const char *name,
                   const char *cause)
{
    if (reader->rc == 0 && !holds)
        reader->rc = cluster_refuse(reader->source, field_path(reader, name),
                                    "%s", cause);
}

/* @return `min` if the field is omitted or refused. */
static uint64_t field_number(struct field_reader *reader, const char *name,
                             const char *text, uint64_t min, uint64_t max)
{
    uint64_t value = min;

    if (reader->rc == 0 && text != NULL)
        reader->rc = cluster_number(reader->source, field_path(reader, name),
                                    text, min, max, &value);
    return value;
}

#define NUMBER(reader, mapping, name, min, max)                                \
    field_number(reader, #name, (mapping)->name, min, max)

static bool field_truth(struct field_reader *reader, const char *name,
                        const char *text)
{
    bool value = false;

    if (reader->rc == 0 && text != NULL)
        reader->rc = cluster_truth(reader->source, field_path(reader, name),
                                   text, &value);
    return value;
}

/* Demand a text that a comment can hold: one line, without any of `ends`. */
static void demand_text(struct field_reader *reader, const char *name,
                        const char *text, const char *ends, size_t size)
{
    bool fits = (unsigned char)*text > ' ' && strlen(text) < size &&
                !strpbrk(text, ends);

    for (; *text != '\0'; text++)
        fits &= (unsigned char)*text >= ' ';
    demand(reader, fits, name,
           "is empty, too long, or has a character that is not allowed there");
}

static void take_key(struct field_reader *reader, const char *key)
{
    char *known = reader->raw->key;

    demand(reader,
           strlen(key) == AUTH_KEY_SIZE - 1 &&
               key[strspn(key, "0123456789abcdef")] == '\0',
           "server_key",
           "is not the 64 hexadecimal digits that `capstan secret --key` "
           "prints");
    demand(reader, *known == '\0' || strcmp(known, key) == 0, "server_key",
           OTHER_COMMENT);
    snprintf(known, AUTH_KEY_SIZE, "%s", key);
}

static void take_restored(struct field_reader *reader, const char *text)
{
    uint64_t version =
        field_number(reader, "restored_from", text, 0, UINT64_MAX);
    uint64_t *known = &reader->raw->restored_from;

    demand(reader, *known == 0 || *known == version, "restored_from",
           OTHER_COMMENT);
    *known = version;
}

static void take_deployment(struct field_reader *reader,
                            const struct raw_deployment *given)
{
    struct cluster_deployment *record = &reader->raw->deployment;

    reader->parent[0] = '\0';
    demand(reader, record->cluster == 0, "deployment", ALSO_COMMENT);
    snprintf(reader->parent, sizeof(reader->parent), "deployment.");
    record->cluster = reader->plain->id;
    record->servers = NUMBER(reader, given, servers, 1, TARGETS_MAX);
    record->targets = NUMBER(reader, given, targets, 1, TARGETS_MAX);
    record->copies = NUMBER(reader, given, copies, 1, COPIES_MAX);
    record->stripe_size = NUMBER(reader, given, stripe_size, 0, UINT32_MAX);
    record->etcd_port = NUMBER(reader, given, etcd_port, 0, UINT16_MAX);
    record->is_round_robin =
        field_truth(reader, "round_robin", given->round_robin);
    demand_text(reader, "provider", given->provider, " ",
                sizeof(record->provider));
    snprintf(record->provider, sizeof(record->provider), "%s", given->provider);
    demand(reader, given->etcd_hosts_count <= DEPLOYMENT_ETCD_MAX, "etcd_hosts",
           "has more than three");
    for (unsigned i = 0; reader->rc == 0 && i < given->etcd_hosts_count; i++)
        record->etcd_hosts[i] = field_number(reader, "etcd_hosts",
                                             given->etcd_hosts[i], 0, UINT_MAX);
}

static void take_slice_fields(struct field_reader *reader,
                              const struct raw_slice_fields *given)
{
    struct raw_slice_target target = {.state = SLICE_NEW,
                                      .server = given->server,
                                      .service = given->service,
                                      .directory = given->directory};

    target.id =
        NUMBER(reader, given, id, SLICES_FIRST_ID, reader->raw->coding.last_id);
    target.host = NUMBER(reader, given, host, 0, UINT16_MAX);
    while (target.state < SLICE_LOST &&
           strcmp(given->state, slices_state_name(target.state)) != 0)
        target.state++;
    demand(reader, strcmp(given->state, slices_state_name(target.state)) == 0,
           "state", "is none of new, active, draining and lost");
    demand_text(reader, "server", given->server, ",", 256);
    demand_text(reader, "service", given->service, ":", 64);
    demand_text(reader, "directory", given->directory, "", PATH_MAX);
    if (reader->rc == 0)
        reader->rc = cluster_raw_slice_add(reader->raw, &target);
}

static void take_coding(struct field_reader *reader,
                        const struct raw_coding *given)
{
    struct cluster_coding *coding = &reader->raw->coding;

    reader->parent[0] = '\0';
    demand(reader, coding->last_id == 0, "erasure_coding", ALSO_COMMENT);
    snprintf(reader->parent, sizeof(reader->parent), "erasure_coding.");
    coding->data_slices =
        NUMBER(reader, given, data_slices, 0, SLICES_DATA_MAX);
    coding->per_host = NUMBER(reader, given, per_host, 0, SLICES_PARITY);
    coding->last_id =
        NUMBER(reader, given, last_target, SLICES_FIRST_ID, TARGETS_MAX);
    for (unsigned i = 0; i < given->targets_count; i++) {
        snprintf(reader->parent, sizeof(reader->parent),
                 "erasure_coding.targets[%u].", i);
        take_slice_fields(reader, &given->targets[i]);
    }
}

static bool is_listed(const struct raw_cluster *raw, const char *address,
                      const char *cards)
{
    char line[NOTE_CARDS_MAX];

    snprintf(line, sizeof(line), NOTE_CARDS "%s: %s", address, cards);
    for (unsigned i = 0; i < raw->cards_count; i++)
        if (strcmp(raw->cards[i], line) == 0)
            return true;
    return false;
}

static void take_cards(struct field_reader *reader,
                       const struct raw_server *server, const char *known)
{
    char list[NOTE_CARDS_MAX] = "";
    const struct cluster_edit edit = {
        .node = server->rdma != NULL ? server->rdma : server->node,
        .cards = list};
    uint32_t addresses[NIC_LIST_MAX];

    for (unsigned i = 0; i < server->cards_count; i++)
        snprintf(list + strlen(list), sizeof(list) - strlen(list), "%s%s",
                 i > 0 ? "," : "", server->cards[i]);
    demand(reader, nic_list_parse(list, addresses) == server->cards_count,
           "cards", "is not a list of up to 16 different IPv4 addresses");
    demand(reader, known == NULL || strcmp(known, list) == 0, "cards",
           OTHER_COMMENT);
    if (reader->rc == 0)
        reader->rc = cluster_raw_cards_add(reader->raw, &edit);
    demand(reader, is_listed(reader->raw, edit.node, list), "cards",
           "another server with this address has others");
}

static void take_server_fields(struct field_reader *reader, unsigned index)
{
    const struct cluster_server *known = &reader->plain->servers[index];
    struct raw_server *server = &reader->raw->servers[index];

    snprintf(reader->parent, sizeof(reader->parent), "servers[%u].", index);
    server->is_leaving = server->leaving != NULL
                             ? field_truth(reader, "leaving", server->leaving)
                             : known->is_leaving;
    demand(reader, server->is_leaving || !known->is_leaving, "leaving",
           OTHER_COMMENT);
    if (server->cards_count > 0)
        take_cards(reader, server, known->cards);
}

static void take_fields(struct field_reader *reader)
{
    struct raw_cluster *raw = reader->raw;

    raw->deployment = reader->plain->deployment;
    raw->restored_from = reader->plain->restored_from;
    memcpy(raw->key, reader->plain->auth.key, AUTH_KEY_SIZE);
    if (raw->server_key != NULL)
        take_key(reader, raw->server_key);
    if (raw->restored_field != NULL)
        take_restored(reader, raw->restored_field);
    if (raw->deployment_field != NULL)
        take_deployment(reader, raw->deployment_field);
    if (raw->erasure_coding != NULL)
        take_coding(reader, raw->erasure_coding);
    for (unsigned i = 0; i < raw->servers_count; i++)
        take_server_fields(reader, i);
}

bool cluster_raw_has_fields(const struct raw_cluster *raw)
{
    for (unsigned i = 0; i < raw->servers_count; i++)
        if (raw->servers[i].cards_count > 0 || raw->servers[i].leaving != NULL)
            return true;
    return raw->server_key != NULL || raw->restored_field != NULL ||
           raw->deployment_field != NULL || raw->erasure_coding != NULL;
}

int cluster_fields_to_notes(const struct cluster_source *source,
                            const struct cluster *plain, char **text_out)
{
    struct field_reader reader = {.source = source, .plain = plain};

    reader.rc = cluster_raw_load(source, &reader.raw);
    if (reader.rc == 0)
        take_fields(&reader);
    if (reader.rc == 0) {
        reader.rc = cluster_raw_write(reader.raw, plain->text, text_out);
        if (reader.rc == -EINVAL)
            cluster_refuse(source, "", "a name has a control character");
    }
    cluster_raw_destroy(&reader.raw);
    return reader.rc;
}
