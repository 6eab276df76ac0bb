/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Computes a file's version: a hash over the versions of its columns' objects
 * (server/data/versions.h).
 *
 * The happy path: OBJ_VERSION goes to the columns that the opening knows of,
 * while the size query runs. If that shows that the file has been striped
 * meanwhile, all columns are asked once more.
 *
 * Possible failure modes are the size query's.
 */
#pragma GCC visibility push(default)
#include <capstan/cache.h>
#pragma GCC visibility pop

#include "base/mem.h"
#include "base/rng.h"
#include "client/files/file.h"
#include "client/files/names.h"
#include "client/io/absent.h"
#include "client/io/open_file.h"
#include "client/io/size.h"

#include <stdlib.h>

uint64_t cli_version_fold(const struct cli_call *calls, unsigned count)
{
    uint64_t version = 0;

    for (unsigned i = 0; i < count; i++)
        version = rng_mix(version ^ calls[i].rep.obj_version.version);
    return version > CAPSTAN_VERSION_SEALED ? version : ~version;
}

void cli_versions_start(struct capstan_session *session,
                        const struct inode *inode, struct cli_call *calls,
                        unsigned count, uint64_t deadline_ns)
{
    for (unsigned i = 0; i < count; i++) {
        calls[i].target = inode->layout.targets[i];
        calls[i].opcode = PROTO_OP_obj_version;
        calls[i].req.obj_version.ino = inode->ino;
        cli_call_start(session, &calls[i], deadline_ns);
    }
}

static int ask(struct capstan_file *file, unsigned columns,
               struct cli_size *size, uint64_t *version_out)
{
    struct capstan_session *session = file->session;
    struct cli_call *calls = mem_calloc(columns, sizeof(*calls)), *failed;
    uint64_t deadline_ns = cli_deadline(session);
    int rc, columns_rc;

    if (calls == NULL)
        return cli_fail(session, -ENOMEM, "version of %s", file->path);
    cli_versions_start(session, &file->inode, calls, columns, deadline_ns);
    *size = (struct cli_size){.ino = file->inode.ino};
    rc = cli_size_run(session, size, deadline_ns, file->path);
    columns_rc = cli_calls_wait(session, calls, columns, deadline_ns, &failed);
    *version_out = columns_rc == 0 ? cli_version_fold(calls, columns)
                                   : CAPSTAN_VERSION_UNKNOWN;
    if (rc == 0 && columns_rc != 0)
        rc = cli_call_fail(session, failed, file->path);
    free(calls);
    return rc;
}

int capstan_file_version(struct capstan_file *file, uint64_t *version_out,
                         struct capstan_stat *stat_out)
{
    const struct layout *layout = &file->inode.layout;
    unsigned columns = layout_used(layout);
    uint64_t version = CAPSTAN_VERSION_UNKNOWN;
    struct cli_size size;
    int rc = cli_enter(file->session);

    if (rc == 0)
        rc = ask(file, columns, &size, &version);
    while (rc == 0 && layout_used(&size.inode.layout) > columns) {
        columns = layout_used(&size.inode.layout);
        rc = ask(file, columns, &size, &version);
    }
    if (rc != 0)
        return rc;
    /* A soft seal's version lasts through evictions and fetches. */
    *version_out = !inode_is_sealed(&size.inode) ? version
                   : inode_is_soft(&size.inode)
                       ? rng_mix(size.inode.parent) | 1ull << 63
                       : CAPSTAN_VERSION_SEALED;
    cli_stat_whole(stat_out, &size);
    return 0;
}

bool capstan_file_lacks_xattrs(const struct capstan_file *file)
{
    return !inode_has_xattrs(&file->inode);
}

int capstan_inode_used(struct capstan_session *session, uint64_t ino)
{
    struct cli_call call = cli_want_call(session, ino);
    int rc = cli_enter(session);

    call.opcode = PROTO_OP_want_bytes;
    return rc != 0 ? rc : cli_ask_home(session, ino, &call, "use of a file");
}
