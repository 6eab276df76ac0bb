/* SPDX-License-Identifier: BSD-3-Clause */
#include "adio/common/mpi_wait.h"

static thread_local unsigned depth;

void adio_wait_begin(void)
{
    depth++;
}

int adio_wait_end(int code)
{
    depth--;
    return code;
}

bool adio_is_waiting(void)
{
    return depth > 0;
}
