#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# The model of mappings holds if the daemon's drops and direct reads are late, as on a busy machine.
set -eu
export CAPSTAN_FUSE="$top_builddir/tests/mount/planted-fuse" PLANTED=delays WAYS="${WAYS:-default}"
exec sh "$top_srcdir/tests/mount/test_mappings_model.sh"
