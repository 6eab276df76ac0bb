#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# A new client gives up on a server that refuses it for four seconds (RPC_FIRST_NS). Its later
# calls dial again, so `capstan up` finds a server that is slower to listen than that.
# shellcheck disable=SC2154 # the library sets work
set -eu
. "$top_srcdir/tests/cluster/lib.sh"

cat >"$work/capstan-server" <<'END'
#!/bin/sh
sleep 7
exec "$LATE_SERVER" "$@"
END
chmod +x "$work/capstan-server"
export LATE_SERVER="$top_builddir/src/server/capstan-server" CAPSTAN_SERVER="$work/capstan-server"
TEST_UP_SECONDS=60 cluster_up --servers 1
gives 0 "" mkdir /reached

# A wait that expires names its cause and its option.
gives 0 "" down --root "$root"
sed -i 's/^sleep 7/while sleep 0.1; do :; done/' "$work/capstan-server"
set +e
gives 1 "--wait is over, and the server is still starting" up --root "$root" --wait 1
