# SPDX-License-Identifier: BSD-3-Clause
# Ranks of MPICH on two hosts, started by its own launcher, after nothing but
# `capstan env --mpi mpich`: the conformance program, on servers of both hosts.
. "$top_srcdir/tests/cluster/hosts.sh"

[ -f "$top_builddir/src/mpiio/.libs/libcapstan_mpi_mpich12.so" ] ||
    skip "not configured --with-mpi=mpicc.mpich (Debian: mpich libmpich-dev)"
hosts_up 2
root=$HOSTS_STATE/disk/root
on h1 0 "up on 2 hosts" "$capstan" up --root "$root" --agent "$hosts agent" --hosts h1,h2 \
    --targets 1
. "$top_srcdir/tests/mpiio/library.sh"
# shellcheck disable=SC2034
wrapper=mpicc.mpich
build_conformance
${CC:-cc} -D_GNU_SOURCE -shared -fPIC "$top_srcdir/tests/mpiio/finalize_preload.c" \
    -o "$work/finalize.so" -ldl || fail "finalize_preload.c"
on h1 0 LD_PRELOAD "$capstan" env --root "$root" --mpi mpich
eval "$(grep '^export' "$work/said")"

cat >"$work/agent" <<END
#!/bin/sh
exec '$hosts' agent "\$@"
END
chmod +x "$work/agent"
set -- env LD_PRELOAD="$work/yield.so:$work/finalize.so:$LD_PRELOAD" UCX_TLS=self,sm,tcp \
    mpiexec.mpich -launcher rsh -launcher-exec "$work/agent" -localhost 10.213.8.1 \
    -hosts h1:2,h2:2 -n 4
on h1 0 h2 "$@" hostname
on h1 0 "conformance: " "$@" "$work/conformance" --seeds 30 --strict --no-sync \
    --interlaced capstan:/conformance
cat "$work/said"
on h1 0 "2 servers stopped" "$capstan" down --root "$root" --purge
