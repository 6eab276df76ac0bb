/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Parses modes as chmod(1) takes them: "644", "u+x,go-w", "a=rX".
 *
 * Threads  pure; any.
 * Failure  -EINVAL: no mode; the output is left unmodified.
 */
#ifndef CAPSTAN_TRANSFER_TREES_MODE_H
#define CAPSTAN_TRANSFER_TREES_MODE_H

#include <stdint.h>

/**
 * Apply the change in `text` to a mode.
 *
 * @param mask  the umask, which counts where no class (u, g, o, a) is named.
 * @return 0 or -EINVAL.
 */
int mode_change(const char *text, uint32_t mode, bool is_directory,
                uint32_t mask, uint32_t *mode_out);

#endif
