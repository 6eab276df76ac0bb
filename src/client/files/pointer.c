/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Shared file pointers.
 *
 * The happy path: one call to the target of column 0, which never changes in a
 * file's life, renamed or not.
 *
 * Possible failure modes are those of the call.
 */
#include "client/files/file.h"
#include "client/session/call.h"

static int ask(struct capstan_file *file, struct cli_call *call)
{
    int rc = cli_enter(file->session);

    call->target = file->inode.layout.targets[0];
    return rc != 0 ? rc : cli_ask(file->session, call, file->path);
}

static int step(struct capstan_file *file,
                const struct capstan_pointer *pointer, bool is_set,
                int64_t value, int64_t *before_out)
{
    struct cli_call call = {.opcode = PROTO_OP_counter_step,
                            .req.counter_step = {.ino = file->inode.ino,
                                                 .handle = pointer->handle,
                                                 .generation = pointer->generation,
                                                 .start = (uint64_t)pointer->start,
                                                 .value = (uint64_t)value,
                                                 .is_set = is_set,
                                                 .age_ns = pointer->age_ns}};
    int rc = ask(file, &call);

    if (rc == 0)
        *before_out = (int64_t)call.rep.counter_step.before;
    return rc;
}

int capstan_file_pointer_add(struct capstan_file *file,
                             const struct capstan_pointer *pointer,
                             int64_t add, int64_t *before_out)
{
    return step(file, pointer, false, add, before_out);
}

int capstan_file_pointer_set(struct capstan_file *file,
                             const struct capstan_pointer *pointer,
                             int64_t value, int64_t *before_out)
{
    return step(file, pointer, true, value, before_out);
}

int capstan_file_pointer_drop(struct capstan_file *file,
                              const struct capstan_pointer *pointer)
{
    struct cli_call call = {
        .opcode = PROTO_OP_counter_drop,
        .req.counter_drop = {.ino = file->inode.ino, .handle = pointer->handle}};

    return ask(file, &call);
}
