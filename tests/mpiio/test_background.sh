# SPDX-License-Identifier: BSD-3-Clause
# Background progress: the model test of nonblocking calls (tests/mpiio/test_background.c)
# with its planted faults and with takeovers, and the life of the thread.
# SEED and ROUNDS choose others.
# shellcheck disable=SC2154 # the library sets work, capstan and root
. "$top_srcdir/tests/cluster/lib.sh"

bin=$top_builddir/tests/mpiio
seed=${SEED:-${CAPSTAN_SEED:-$$}}
rounds=${ROUNDS:-$([ -n "${CAPSTAN_TEST_SHORT-}" ] && echo 20 || echo 100)}
# A forked child reads by a session of its own, which starts a thread.
export TSAN_OPTIONS="${TSAN_OPTIONS-}:die_after_fork=0"

# model RANKS LEVEL [TAKEOVER]: the next seed.
model() {
    count=$1 level=$2 seed=$((seed + 1))
    shift 2
    mpi "$count" "$bin/test_background" "capstan:/$seed-" "$level" $seed "$rounds" "$@"
}

# finds SEED VARIABLE=VALUE WORDS: the model fails with this fault, at this check. The seed is
# fixed, because other draws might meet the fault at another check.
finds() {
    ! (export "${2?}" TEST_PATIENCE=1 &&
        mpi 2 "$bin/test_background" "capstan:/planted$1-" single "$1" 100) >"$work/out" 2>&1 ||
        fail "$2 is not found"
    grep -aq "$3" "$work/out" || fail "$2 fails otherwise: $(cat "$work/out")"
}

anew() {
    [ ! -d "$root" ] || "$capstan" down --root "$root" --purge >/dev/null || fail "down"
    cluster_up --stripe-size 262144 "$@"
}

anew --servers 2 --targets 2
for switch in 1 0; do
    CAPSTAN_BACKGROUND=$switch mpi 1 "$bin/test_thread" capstan:/$switch- || fail "the thread"
    "$capstan" get /$switch-left "$work/left" &&
        [ "$(wc -c <"$work/left")" = 8388608 ] &&
        cmp -n 4194304 "$work/left" "$work/left" 0 4194304 || fail "MPI_Finalize lost a write"
done
mpi 1 --bind-to none env OMP_PROC_BIND=true OMP_PLACES=threads \
    TEST_CPUS="$(env -u OMP_NUM_THREADS nproc)" "$bin/test_thread" capstan:/openmp- ||
    fail "the thread beside OpenMP"
model 2 single || fail "on one machine"

# From here on, ranks and servers use the network, as on different hosts.
export CAPSTAN_NO_SHORTCUT=1 CAPSTAN_NODE_RANKS=2
for count in $ranks; do
    [ "$count" != 7 ] || [ -z "${CAPSTAN_TEST_SHORT-}" ] || continue
    model "$count" single && model "$count" multiple || fail "$count ranks"
done
finds 9 CAPSTAN_BACKGROUND=0 'does not go on in the background: no thread runs'
finds 10 PLANT=early 'memcmp\|has_arrived\|count == length\|kind == REFUSED\|how >= 3'
finds 11 PLANT=mute 'kind == REFUSED\|how >= 3'

anew --servers 2 --targets 1 --provider 'tcp;ofi_rxm'
model 2 single && model 2 multiple || fail "over libfabric"

command -v etcd >/dev/null ||
    { echo "left out: takeovers, which need etcd (Debian: etcd-server)"; exit 0; }
anew --servers 3 --targets 1 --copies 3
model 2 single "kill -9 $(server_pid s1)" || fail "a takeover"
if [ -z "${CAPSTAN_TEST_SHORT-}" ]; then
    anew --servers 3 --targets 1 --copies 3
    model 4 multiple "kill -9 $(server_pid s2)" || fail "a takeover under MPI_THREAD_MULTIPLE"
else
    echo "left out of a short run: a takeover under MPI_THREAD_MULTIPLE"
fi
