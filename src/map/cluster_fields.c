/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The fields of a cluster file, in the order in which they are read and written.
 * Each has the name of its member in the raw form.
 *
 * Release 0.9 refuses fields that it does not know, so a new one must stay
 * unwritten until `capstan upgrade finish`.
 *
 * Each target has its own port in the file, so clients find it without asking.
 * Ports that were counted from one base would fail where one is taken.
 */
#include "map/cluster_raw.h"

#include <string.h>

#include "map/slices.h"

#define ONE(type, member)                                                      \
    .name = #member, .offset = offsetof(struct type, member),                  \
    .size = sizeof((struct type){}.member)
#define LIST(type, member)                                                     \
    .name = #member, .offset = offsetof(struct type, member),                  \
    .count_offset = offsetof(struct type, member##_count),                     \
    .size = sizeof(*(struct type){}.member)
#define NUMBER(least, most) .kind = FIELD_NUMBER, .min = (least), .max = (most)
#define MAPPING(table) .kind = FIELD_MAPPING, .fields = (table)
#define REQUIRED .is_required = true

const struct cluster_field cluster_target_fields[] = {
    {ONE(raw_target, id), NUMBER(1, TARGETS_MAX), REQUIRED},
    {ONE(raw_target, copy), NUMBER(0, COPIES_MAX - 1)},
    {ONE(raw_target, replaces), NUMBER(0, COPIES_MAX - 1)},
    {ONE(raw_target, discards), .kind = FIELD_TRUTH},
    {ONE(raw_target, fill_mib_s), NUMBER(0, UINT32_MAX)},
    {ONE(raw_target, service), REQUIRED},
    {ONE(raw_target, directory), REQUIRED},
    {ONE(raw_target, device), .kind = FIELD_PATH},
    {ONE(raw_target, buffered), .kind = FIELD_TRUTH},
    {}};

const struct cluster_field cluster_server_fields[] = {
    {ONE(raw_server, name), REQUIRED},
    {ONE(raw_server, node), REQUIRED},
    {ONE(raw_server, rdma)},
    {LIST(raw_server, cards)},
    {ONE(raw_server, metrics)},
    {ONE(raw_server, leaving), .kind = FIELD_TRUTH},
    {ONE(raw_server, directory), .kind = FIELD_ANY}, /* "" is the root */
    {LIST(raw_server, disks), .kind = FIELD_PATH},
    {LIST(raw_server, discards)},
    {LIST(raw_server, targets), MAPPING(cluster_target_fields), REQUIRED},
    {LIST(raw_server, copies), MAPPING(cluster_target_fields)},
    {}};

const struct cluster_field cluster_slice_fields[] = {
    {ONE(raw_target, id), NUMBER(SLICES_FIRST_ID, TARGETS_MAX), REQUIRED},
    {ONE(raw_target, state), .kind = FIELD_WORD, REQUIRED},
    {ONE(raw_target, host), NUMBER(0, UINT16_MAX), REQUIRED},
    {ONE(raw_target, server), REQUIRED},
    {ONE(raw_target, service), REQUIRED},
    {ONE(raw_target, directory), REQUIRED},
    {}};

static const struct cluster_field coding_fields[] = {
    {ONE(raw_coding, data_slices), NUMBER(0, SLICES_DATA_MAX), REQUIRED},
    {ONE(raw_coding, per_host), NUMBER(0, SLICES_PARITY), REQUIRED},
    {ONE(raw_coding, last_target), NUMBER(SLICES_FIRST_ID, TARGETS_MAX),
     REQUIRED},
    {LIST(raw_coding, targets), MAPPING(cluster_slice_fields), REQUIRED},
    {}};

const struct cluster_field cluster_deployment_fields[] = {
    {ONE(raw_deployment, servers), NUMBER(1, TARGETS_MAX), REQUIRED},
    {ONE(raw_deployment, targets), NUMBER(1, TARGETS_MAX), REQUIRED},
    {ONE(raw_deployment, copies), NUMBER(1, COPIES_MAX)},
    {ONE(raw_deployment, round_robin), .kind = FIELD_TRUTH},
    {ONE(raw_deployment, stripe_size), NUMBER(0, UINT32_MAX), REQUIRED},
    {ONE(raw_deployment, provider), REQUIRED},
    {ONE(raw_deployment, etcd_port), NUMBER(0, UINT16_MAX)},
    {LIST(raw_deployment, etcd_hosts), NUMBER(0, UINT32_MAX)},
    {}};

static const struct cluster_field defaults_fields[] = {
    {ONE(raw_defaults, stripe_size), NUMBER(0, STRIPE_SIZE_MAX)},
    {ONE(raw_defaults, width), NUMBER(0, LAYOUT_WIDTH_MAX)},
    {ONE(raw_defaults, fill_mib_s), NUMBER(0, UINT32_MAX)},
    {}};

/* The first two let `capstan down` stop a cluster whose file is damaged. */
const struct cluster_field cluster_fields[] = {
    {ONE(raw_cluster, cluster), REQUIRED},
    {ONE(raw_cluster, deployment), MAPPING(cluster_deployment_fields)},
    {ONE(raw_cluster, version), NUMBER(0, UINT64_MAX - 1)},
    {ONE(raw_cluster, restored_from), NUMBER(0, UINT64_MAX)},
    {ONE(raw_cluster, auth), .kind = FIELD_WORD},
    {ONE(raw_cluster, secret)},
    {ONE(raw_cluster, server_key)},
    {LIST(raw_cluster, admins)},
    {ONE(raw_cluster, root_squash), .kind = FIELD_TRUTH},
    {ONE(raw_cluster, provider)},
    {ONE(raw_cluster, rdma_provider)},
    {LIST(raw_cluster, etcd)},
    {LIST(raw_cluster, generations)},
    {ONE(raw_cluster, defaults), MAPPING(defaults_fields)},
    {ONE(raw_cluster, erasure_coding), MAPPING(coding_fields)},
    {LIST(raw_cluster, servers), MAPPING(cluster_server_fields), REQUIRED},
    {}};

char *cluster_field_values(const struct cluster_field *field,
                           const void *mapping, unsigned *count_out)
{
    char *member = (char *)mapping + field->offset;
    void *values = member;

    *count_out = 1;
    if (field->count_offset != 0) {
        memcpy(count_out, (const char *)mapping + field->count_offset,
               sizeof(*count_out));
        memcpy(&values, member, sizeof(values));
    }
    return values;
}

void cluster_field_clear(const struct cluster_field *field, void *mapping)
{
    bool is_list = field->count_offset != 0;
    unsigned count;
    char *values = cluster_field_values(field, mapping, &count);

    for (unsigned i = 0; i < count; i++)
        if (field->kind == FIELD_MAPPING)
            cluster_raw_clear(field->fields, values + i * field->size);
        else
            free(((char **)values)[i]);
    if (is_list) {
        free(values);
        memset((char *)mapping + field->count_offset, 0, sizeof(count));
    }
    memset((char *)mapping + field->offset, 0,
           is_list ? sizeof(values) : field->size);
}

void cluster_raw_clear(const struct cluster_field *fields, void *mapping)
{
    for (; fields->name != nullptr; fields++)
        cluster_field_clear(fields, mapping);
}

void cluster_raw_destroy(struct raw_cluster **raw_p)
{
    if (*raw_p != nullptr)
        cluster_raw_clear(cluster_fields, *raw_p);
    free(*raw_p);
    *raw_p = nullptr;
}
