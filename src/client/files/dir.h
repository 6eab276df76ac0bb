/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What a listing knows beyond struct capstan_dirent.
 *
 * Threads  the session's owner.
 * Failure  none.
 */
#ifndef CAPSTAN_CLIENT_DIR_H
#define CAPSTAN_CLIENT_DIR_H

struct capstan_dir;
struct cli_found;

/** The inode of the entry that capstan_dir_read() returned last, borrowed.
 *  @return NULL if another target keeps that inode. */
const struct cli_found *cli_dir_found(const struct capstan_dir *dir);

#endif
