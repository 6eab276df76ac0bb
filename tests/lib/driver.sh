# SPDX-License-Identifier: BSD-3-Clause
# Runs one test for `make check`:  sh driver.sh COMMAND...
#
# Where the machine allows it, the test has its own mounts, processes, IPC, name and network, as
# isolate.sh describes. An ordinary user needs a user namespace for that.
#
# The test gets these variables. The directories are its own, and are removed after it.
#
#   HOME                 empty. CAPSTAN_TEST_HOME names the user's, for caches of downloads
#   TMPDIR               MPI's launchers keep their session directories there too
#   CAPSTAN_TEST_MEMORY  a TMPDIR in /dev/shm, or TMPDIR itself where that has little room
#   CAPSTAN_SEED         1 unless it is set; the first line of the log has it
#
# A test that takes more than TEST_SECONDS hangs, and has failed. Then a script stops its
# servers, as soon as the command ends that it waits for: two minutes at most.
#
# Each has a session of its own, for Linux shares processors fairly between these
# (sched_autogroup). MPI ranks that wait give their part away all the time, and would
# stand still beside tests that compute.
memory_min_kib=2097152
lib=$(cd "${0%/*}" && pwd) || exit 99

# The name is short, because the path of a socket has at most 107 bytes.
own=$(mktemp -d "${TMPDIR:-/tmp}/t.XXXXXX") || exit 99
memory=$own
trap 'rm -rf --one-file-system "$own" "$own.private" "$memory"' EXIT
trap 'exit 99' HUP INT TERM
if [ -w /dev/shm ] && [ "$(df -k --output=avail /dev/shm | tail -n 1)" -ge $memory_min_kib ]; then
    memory=$(mktemp -d /dev/shm/test.XXXXXX) || exit 99
fi
# Tests run programs as other users.
mkdir -m 700 "$own/home" && chmod 1777 "$own" "$memory" || exit 99

export CAPSTAN_TEST_HOME="${CAPSTAN_TEST_HOME:-$HOME}" CAPSTAN_TEST_MEMORY="$memory"
export HOME="$own/home" TMPDIR="$own" CAPSTAN_SEED="${CAPSTAN_SEED:-1}"
# A site's session directories, and the cluster of README's `capstan env`.
unset OMPI_MCA_orte_tmpdir_base PRTE_MCA_prte_tmpdir_base PMIX_SERVER_TMPDIR \
    CAPSTAN_CLUSTER CAPSTAN_ROOT OMPI_MCA_io_capstan_cluster

echo "CAPSTAN_SEED=$CAPSTAN_SEED"
set -- setsid --wait timeout --kill-after=150 "${TEST_SECONDS:-600}" "$@"
spaces='--mount --ipc --uts --pid --mount-proc --kill-child'
[ "$(id -u)" = 0 ] || spaces="--map-current-user --keep-caps $spaces"
# shellcheck disable=SC2086
if PATH=$PATH:/usr/sbin:/sbin unshare $spaces --net ip link set lo up 2>/dev/null; then
    setpriv --pdeathsig KILL unshare $spaces sh "$lib/isolate.sh" "$own.private" "$@"
else
    echo "this machine allows no namespaces: the test shares them with others"
    "$@"
fi
