# SPDX-License-Identifier: BSD-3-Clause
# A cluster file that lists other targets than the data were made with, at a
# client, at every server, or at one rank of a job: refused, and nothing changes.
. "$top_srcdir/tests/cluster/lib.sh"

# refused WORDS COMMAND...: it fails, and says so
refused() {
    words=$1
    shift
    timeout 60 "$@" >"$work/said" 2>&1 && fail "$* ended well"
    grep -qF -- "$words" "$work/said" ||
        fail "$* did not say '$words': $(cat "$work/said")"
}

names() {
    "$capstan" find / | sort >"$work/$1"
}

# edit FILE PYTHON: the cluster file as `text`, changed
edit() {
    python3 -c '
import re, sys
text = open(sys.argv[1]).read()
exec(sys.argv[3])
open(sys.argv[2], "w").write(text)' "$root/cluster.yaml" "$1" "$2"
}

cluster_up --servers 2 --targets 2
for i in 1 2 3 4 5 6 7 8; do
    "$capstan" mkdir /d$i /d$i/sub || fail mkdir
    echo $i | "$capstan" cp - capstan:/d$i/file || fail cp
    # An inode stays where it was made when its name goes elsewhere.
    "$capstan" mv /d$i/file /d$i/sub/moved-$i || fail mv
done
names before

# A client's file lacks a target, has another number for one, or names a cluster
# that is not here.
edit "$work/short.yaml" 'text = text[:text.rindex("      - id:")]'
edit "$work/renamed.yaml" 'text = text.replace("- id: 4", "- id: 5")'
edit "$work/other.yaml" 'text = re.sub("(?m)^cluster: .*", "cluster: 77", text)'
for file in "short only one side has target 4" \
    "renamed not the cluster that was asked for"; do
    for command in "ls /" "rm -r /d1" "fsck --repair" "cp /etc/hostname capstan:/d1/"; do
        # shellcheck disable=SC2086
        refused "${file#* }" "$capstan" ${command%% *} \
            --cluster "$work/${file%% *}.yaml" ${command#* }
    done
done
refused "only one side has target 4" "$capstan" df --cluster "$work/short.yaml"
refused "only one side has target 4" env CAPSTAN_CLUSTER="$work/short.yaml" \
    LD_PRELOAD="$top_builddir/src/posix/.libs/libcapstan_posix.so" ls /capstan
refused "of cluster 77" "$capstan" ls --cluster "$work/other.yaml" /
names after
cmp "$work/before" "$work/after" || fail "names changed"

# Ranks whose hosts name different clusters.
"$capstan" up --root "$work/second" >/dev/null ||
    fail "a second cluster"
cat >"$work/open.py" <<'END'
from mpi4py import MPI
try:
    MPI.File.Open(MPI.COMM_WORLD, "capstan:/made",
                  MPI.MODE_CREATE | MPI.MODE_WRONLY)
except MPI.Exception as error:
    assert error.Get_error_class() == MPI.ERR_NOT_SAME, error
    assert "ranks would open different files" in str(error), error
    assert "put mpirun after" in str(error), error
else:
    raise SystemExit("opened in two clusters")
END
python=/usr/bin/python3
"$python" -c "import mpi4py" 2>/dev/null || python=python3
mpi 1 "$python" "$work/open.py" : -n 2 \
    env CAPSTAN_CLUSTER="$work/second/cluster.yaml" "$python" "$work/open.py" ||
    fail "ranks in two clusters"
"$capstan" down --root "$work/second" --purge >/dev/null
names after
cmp "$work/before" "$work/after" || fail "a file was made"

# fsck changes nothing while a target does not answer.
kill "$(server_pid s2)"
CAPSTAN_TIMEOUT_MS=1000 refused "did not answer" "$capstan" fsck --repair
"$capstan" down >/dev/null

# Every server's file has a target more, or one less.
cp "$root/cluster.yaml" "$work/right.yaml"
mkdir "$root/s2/t3"
cat >>"$root/cluster.yaml" <<END
      - id: 5
        service: "1"
        directory: '$root/s2/t3'
END
new_ports "$root/cluster.yaml"
up_refused "only one side has target 5"
cp "$work/short.yaml" "$root/cluster.yaml"
up_refused "only one side has target 4"
cp "$work/right.yaml" "$root/cluster.yaml"
"$capstan" up >/dev/null || fail "the right file does not do any more"
names after
cmp "$work/before" "$work/after" || fail "names changed"
"$capstan" fsck >"$work/said" || fail "fsck: $(cat "$work/said")"
