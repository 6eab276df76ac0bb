/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * capstan_file_plan(): a sealed file is asked for at its home, which queues its
 * fetch if it is absent. Other files need nothing.
 *
 * Possible failure modes are: a server that is slow or gone: this is advice, so it
 * is not waited for longer than PLAN_WAIT_NS.
 */
#include "client/files/file.h"
#include "client/io/absent.h"

#define PLAN_WAIT_NS (2 * NS_PER_SEC)

static int want_sealed(struct capstan_file *file)
{
    struct capstan_session *session = file->session;
    struct cli_call call = cli_want_call(session, file->inode.ino);

    if (cli_call(session, &call, clock_now(session->clock) + PLAN_WAIT_NS) == 0)
        file->inode = call.rep.want.inode;
    else if (call.rc != -EAGAIN)
        return cli_call_fail(session, &call, file->path);
    return 0;
}

int capstan_file_plan(struct capstan_file *file, const struct capstan_run *runs,
                      size_t nruns, uint64_t *bytes_out)
{
    int rc = cli_enter(file->session);

    if (rc != 0)
        return rc;
    if (!(file->flags & CAPSTAN_OPEN_READ))
        return cli_fail(file->session, -EBADF,
                        "plan to read %s: not opened for it", file->path);
    if (inode_is_sealed(&file->inode))
        rc = want_sealed(file);
    if (rc == 0)
        *bytes_out = 0;
    return rc;
}
