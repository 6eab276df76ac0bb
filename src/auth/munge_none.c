/* SPDX-License-Identifier: BSD-3-Clause */
/* auth_munge for a build without libmunge: operations fail with -ENOTSUP. */
#include "auth/auth.h"

#include <errno.h>
#include <stdio.h>

static int encode(const struct auth_bond *bond, uint8_t *credential,
                  size_t room, size_t *len_out, char *text)
{
    snprintf(text, AUTH_TEXT_MAX, "munge: built without munge");
    return -ENOTSUP;
}

static int create(void (*wake)(void *ctx), void *ctx,
                  struct auth_checker **checker_out)
{
    return -ENOTSUP;
}

static void destroy(struct auth_checker *checker)
{
}

static int check(struct auth_checker *checker, uint64_t id,
                 const struct auth_bond *bond, const uint8_t *credential,
                 size_t len)
{
    return -ENOTSUP;
}

static int poll(struct auth_checker *checker, auth_done_fn *done, void *ctx)
{
    return 0;
}

const struct auth_driver auth_munge = {
    .encode = encode,
    .create = create,
    .destroy = destroy,
    .check = check,
    .poll = poll,
};
