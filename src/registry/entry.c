/* SPDX-License-Identifier: BSD-3-Clause */
#include "registry/entry.h"

#include "base/err.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define LIST_KEY "clusters" /* " ID ID ", hexadecimal */
#define ENTRY_KEY "entry"

/* Run one operation on a key of a cluster, and wait for it. */
static int ask(const struct registry_driver *driver,
               struct registry_config config, uint64_t cluster,
               struct registry_op *op, char **value_out)
{
    struct registry *registry;
    int rc;

    config.cluster = cluster;
    rc = registry_open(driver, &config, &registry);
    if (rc != 0)
        return rc;
    rc = registry_do(registry, op, value_out);
    registry_close(registry);
    return rc;
}

/* Turn a finished GET into a PUT that replaces the version which it found. */
static void make_put(struct registry_op *op, const char *value)
{
    *op = (struct registry_op){.verb = REGISTRY_PUT,
                               .key = op->key,
                               .value = value,
                               .len = strlen(value),
                               .version = op->found.version};
}

void entry_offer(const struct registry_driver *driver,
                 const struct registry_config *config, const char *file)
{
    struct registry_op op = {.verb = REGISTRY_GET, .key = ENTRY_KEY};
    char *old = NULL, *list = NULL, id[24];

    if (file != NULL && ask(driver, *config, config->cluster, &op, &old) == 0 &&
        (old == NULL || strcmp(old, file) != 0)) {
        make_put(&op, file);
        ask(driver, *config, config->cluster, &op, NULL);
    }
    free(old);
    old = NULL;
    snprintf(id, sizeof(id), " %" PRIx64 " ", config->cluster);
    op = (struct registry_op){.verb = REGISTRY_GET, .key = LIST_KEY};
    if (ask(driver, *config, 0, &op, &old) == 0 &&
        (old == NULL || strstr(old, id) == NULL) &&
        asprintf(&list, "%s%s", old != NULL ? old : " ", id + 1) >= 0) {
        make_put(&op, list);
        ask(driver, *config, 0, &op, NULL);
        free(list);
    }
    free(old);
}

static int get(const struct registry_driver *driver,
               const struct registry_config *config, uint64_t cluster,
               const char *key, char **value_out, char *why)
{
    struct registry_op op = {.verb = REGISTRY_GET, .key = key};
    int rc = ask(driver, *config, cluster, &op, value_out);

    if (rc == 0 && *value_out == NULL) {
        snprintf(why, REGISTRY_TEXT_MAX,
                 "it knows of no such cluster: start a server of it");
        return -ENOENT;
    }
    if (rc != 0)
        snprintf(why, REGISTRY_TEXT_MAX, "%s",
                 op.text[0] != '\0' ? op.text : err_text(rc));
    return rc;
}

int entry_find(const struct registry_driver *driver,
               const struct registry_config *config, char **text_out, char *why)
{
    uint64_t cluster = config->cluster, second;
    char *list = NULL;
    int rc = cluster == 0 ? get(driver, config, 0, LIST_KEY, &list, why) : 0;

    if (list != NULL &&
        sscanf(list, "%" SCNx64 " %" SCNx64, &cluster, &second) != 1) {
        snprintf(why, REGISTRY_TEXT_MAX,
                 "it has the clusters%.180s; --cluster-id says which", list);
        rc = -ENOENT;
    }
    free(list);
    if (rc != 0)
        return rc;
    rc = get(driver, config, cluster, REGISTRY_MAP, text_out, why);
    return rc == -ENOENT
               ? get(driver, config, cluster, ENTRY_KEY, text_out, why)
               : rc;
}
