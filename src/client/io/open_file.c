/* SPDX-License-Identifier: BSD-3-Clause */
#include "client/io/open_file.h"

#include "client/paths/lookup.h"
#include "client/session/call.h"

#include <string.h>

int cli_layout_known(const struct capstan_session *session,
                     const struct layout *layout)
{
    unsigned i;

    for (i = 0; i < layout->width; i++)
        if (cluster_target(session->cluster, layout->targets[i]) == NULL)
            return -ERR_CLUSTER;
    return 0;
}

void cli_columns_start(struct capstan_session *session, uint64_t ino,
                       unsigned count, uint64_t deadline_ns,
                       struct cli_call *call)
{
    memset(call, 0, sizeof(*call));
    call->target = cli_home(session, ino);
    call->opcode = count > 0 ? PROTO_OP_use_columns : PROTO_OP_set_striped;
    call->req.use_columns =
        (struct proto_req_use_columns){ino, (uint16_t)count};
    cli_call_start(session, call, deadline_ns);
}

bool cli_columns_step(const struct cli_call *call, struct layout *layout)
{
    if (call->is_done && call->rc == 0) {
        layout->is_striped = true;
        layout->used = call->rep.set_striped.inode.layout.used;
    }
    return call->is_done;
}

int cli_touch(struct capstan_session *session, uint64_t ino,
              uint64_t deadline_ns, const char *what, struct inode *inode_out)
{
    struct cli_call call;

    memset(&call, 0, sizeof(call));
    call.target = cli_home(session, ino);
    call.opcode = PROTO_OP_setattr;
    call.req.setattr =
        (struct proto_req_setattr){.ino = ino,
                                   .valid = CHANGE_WRITTEN,
                                   .cred = cli_cred_for(session, false)};
    if (cluster_target(session->cluster, call.target) == NULL)
        return cli_fail(session, -ESTALE, "%s", what);
    if (cli_call(session, &call, deadline_ns) != 0)
        return cli_call_fail(session, &call, what);
    *inode_out = call.rep.setattr.inode;
    return 0;
}

/* Servers judge an allocation of no bytes as they do a write of new ones. */
int cli_check_quota(struct capstan_session *session, uint64_t ino,
                    const char *what)
{
    struct cli_call call = {.opcode = PROTO_OP_obj_allocate,
                            .req.obj_allocate = {.ino = ino, .keeps_size = 1}};

    return cli_ask_home(session, ino, &call, what);
}

void cli_set_id_drop(struct capstan_file *file)
{
    struct inode inode; /* the layout is minded elsewhere */

    file->is_set_id =
        cli_touch(file->session, file->inode.ino, cli_deadline(file->session),
                  file->path, &inode) != 0;
}
