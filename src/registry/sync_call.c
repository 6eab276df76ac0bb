/* SPDX-License-Identifier: BSD-3-Clause */
#include "registry/registry.h"

#include "base/mem.h"
#include "base/thread.h"

#include <string.h>

#define NAP_NS NS_PER_MS
#define NAP_MAX_NS (20 * NS_PER_MS)

/* A copy of the caller's operation, with its result. */
struct asked {
    struct registry_op op; /* first */
    bool is_over;
    bool wants_value;
    char *value;
};

static void ended(struct registry_op *op)
{
    struct asked *asked = (struct asked *)op;

    asked->is_over = true;
    if (!asked->wants_value || op->found.value == NULL)
        return;
    asked->value = mem_calloc(op->found.len + 1, 1);
    if (asked->value != NULL)
        memcpy(asked->value, op->found.value, op->found.len);
}

int registry_do(struct registry *registry, struct registry_op *op,
                char **value_out)
{
    struct asked asked = {.op = *op, .wants_value = value_out != NULL};
    uint64_t nap_ns = NAP_NS;

    asked.op.done = ended;
    registry_submit(registry, &asked.op);
    while (registry_poll(registry) == 0 || !asked.is_over) {
        thread_sleep(nap_ns);
        nap_ns = 2 * nap_ns < NAP_MAX_NS ? 2 * nap_ns : NAP_MAX_NS;
    }
    *op = asked.op;
    op->found.value = NULL; /* it was there for done() alone */
    if (value_out != NULL)
        *value_out = asked.value;
    return op->rc;
}
