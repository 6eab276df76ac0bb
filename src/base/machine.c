/* SPDX-License-Identifier: BSD-3-Clause */
#include "base/machine.h"

#include "base/hash.h"
#include "base/textfile.h"

#include <stdio.h>

uint64_t machine_number(const char *boot_id)
{
    char id[64 + 1];
    ssize_t len = textfile_read(boot_id, id, sizeof(id));

    return len > 0 ? hash_name(0, id, (size_t)len) : 0;
}
