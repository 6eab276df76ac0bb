# SPDX-License-Identifier: BSD-3-Clause
# Checks of a stopped cluster that a released version left: a directory with store.tar.xz,
# its `names' (type, mode, size, link, path) and the `sha256' of its files. To be sourced
# by sh, with $sample set.
#
#   unpack_at_srv           at /srv/sample, in the caller's own mounts and network
#   migrates [KILLS]        start it, after at least so many starts (2) that are killed
#   all_in_sync             wait until status finds no fault
#   is_whole WHEN           names, bytes, fsck and scrub
#   loads DATASET SAMPLES CHECKPOINT EXPRESSION    of `state', which must be true
#   changes_copies TARGETS  all stays whole after a restart, on the other copies
#   grows SERVER            a new one gets targets and s1 is removed; all stays whole
#   gets_targets TOTAL      all stays whole, also beside new files on all of them
. "$top_srcdir/tests/posix/lib.sh"
. "$top_srcdir/tests/loader/lib.sh"
need_fuse

# shellcheck disable=SC2154
unpack_at_srv() {
    PATH=$PATH:/usr/sbin:/sbin
    need etcd ip
    case :$top_srcdir:$top_builddir:$work in
    *:/srv/*) skip "the test would hide /srv, which it uses" ;;
    esac
    mount -t tmpfs sample /srv || skip "nothing can be mounted on /srv"
    mkdir /srv/sample
    tar -xJf "$sample/store.tar.xz" --no-same-owner -C /srv/sample
}

# shellcheck disable=SC2154
all_in_sync() {
    for attempt in $(seq 600); do
        ! "$capstan" status --json >"$work/said" 2>&1 || return 0
        sleep 0.1
    done
    fail "not in sync after $attempt looks: $(cat "$work/said")"
}

# shellcheck disable=SC2154
is_whole() {
    "$capstan" fsck || fail "fsck $1"
    mount_up "$work/mnt"
    (cd "$work/mnt" && sha256sum --quiet -c "$sample/sha256") || fail "other bytes $1"
    (cd "$work/mnt" && find . -type d -printf '%y %m - %p\n' -o -printf '%y %m %s %l %p\n') |
        tr -s ' ' | sort >"$work/names"
    tr -s ' ' <"$sample/names" | sort | diff - "$work/names" || fail "other names $1"
    "$capstan" umount "$work/mnt" || fail "umount"
    "$capstan" scrub || fail "scrub $1"
}

# A target's first transaction opens its names, and the second is the migration. Servers are
# killed at their first one, then at their second, and so on, until the cluster starts.
migrates() {
    $CC -shared -fPIC -o "$work/kill.so" "$top_srcdir/tests/released/kill_at_sync.c" || fail "$CC"
    for step in $(seq 100); do
        KILLED_AT=$step LD_PRELOAD=$work/kill.so SLURM_JOB_ID='' \
            "$capstan" up --root "$root" --wait 100 >"$work/said" 2>&1 && break
        grep -q "ended with signal 9" "$work/said" || fail "start $step: $(cat "$work/said")"
        "$capstan" down --root "$root" >/dev/null || fail "down after start $step"
    done
    [ "$step" -gt "${1:-2}" ] || fail "start $step was not killed: $(cat "$work/said")"
    echo "$((step - 1)) starts were killed"
    "$capstan" down --root "$root" || fail "down"
    cluster_up
    all_in_sync
    gives 0 '"level": 4' upgrade --json
    ! grep -q '"is_upgrading": true' "$work/said" || fail "an upgrade is left to finish"
}

changes_copies() {
    "$capstan" down --root "$root" || fail "down"
    cluster_up
    all_in_sync
    for id in $(seq "$1"); do
        "$capstan" target handover "$id" || fail "handover of target $id"
    done
    all_in_sync
    is_whole "on the other copies"
}

grows() {
    "$capstan" server add "$1" --root "$root" --wait 100 || fail "server add"
    "$capstan" balance || fail "balance"
    ls "$root/$1"/*/target || fail "$1 has got no target"
    if [ "${CAPSTAN_TEST_SHORT:-0}" != 1 ]; then
        "$capstan" server remove s1 --root "$root" --wait 100 || fail "server remove"
        ! ls "$root"/s1/*/target 2>/dev/null || fail "s1 keeps a target"
        "$capstan" down --root "$root" || fail "down"
        cluster_up
    else
        echo "left out of a short run: the removal of a server"
    fi
    is_whole "after it has grown"
}

gets_targets() {
    "$capstan" down --root "$root" || fail "down"
    "$capstan" target add --total "$1" --root "$root" --wait 100 --timeout 1 || fail "target add"
    head -c $((20 << 20)) /dev/urandom >"$work/new"
    "$capstan" mkdir /added && "$capstan" put "$work/new" /added/file || fail "a new file"
    "$capstan" stat --json /added/file | grep "\"width\": $1" || fail "it is not on all targets"
    "$capstan" get /added/file - | cmp - "$work/new" || fail "it has other bytes"
    "$capstan" rm -r /added || fail "rm"
    is_whole "with more targets"
}

loads() {
    if ! find_python sys || [ ! -e "$CAPSTAN_LOADER_LIBRARY" ]; then
        echo "left out: dataset and checkpoint: $python_lacks"
        return
    fi
    mpi 1 "$python" -c '
import sys
import capstan
dataset, count, checkpoint, expression = sys.argv[1:]
with capstan.Dataset(dataset, batch=1, epochs=1) as data:
    numbers = sorted(sample.number for batch in data for sample in batch)
assert numbers == list(range(int(count))), numbers
state, _ = capstan.load_checkpoint(checkpoint)
assert eval(expression), state' "$@" || fail "dataset or checkpoint"
}
