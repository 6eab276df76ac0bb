/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Possible failure modes: no memory for a buffer.
 */
#include "adio/coll/core/context.h"

#include "base/mem.h"

void coll_buffers_free(struct coll_context *context)
{
    for (int i = 0; i < COLL_BUFFERS_MAX; i++) {
        free(context->buffers[i]);
        context->buffers[i] = NULL;
    }
    context->buffer_size = 0;
}

char *coll_buffer(struct coll_context *context, int i, uint64_t size)
{
    if (size > context->buffer_size) {
        coll_buffers_free(context);
        context->buffer_size = size;
    }
    if (context->buffers[i] == NULL)
        context->buffers[i] = mem_pages(context->buffer_size);
    return context->buffers[i];
}
