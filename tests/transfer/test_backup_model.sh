#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# A cluster is backed up to a directory under load, destroyed, and restored into another.
set -eu
. "$top_srcdir/tests/posix/lib.sh"
. "$top_srcdir/tests/transfer/backup_lib.sh"

cluster_up --servers 2 --targets 2
backup_model "$work/repository"
