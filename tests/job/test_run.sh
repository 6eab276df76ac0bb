# SPDX-License-Identifier: BSD-3-Clause
# shellcheck disable=SC2154
# `capstan run` on one machine, without privileges; and the roots of jobs that call `up`.
. "$top_srcdir/tests/cluster/lib.sh"
. "$top_srcdir/tests/lib/example.sh"

cd "$work" || exit 99
unset SLURM_JOB_ID
PATH=${capstan%/*}:$PATH
scratch="$work/a user's disk"
end_all() {
    : >"$work/end"
    for left in "$scratch"/*; do capstan down --root "$left" || capstan down --root "$left"; done
    end
}
trap end_all EXIT

runs() {
    status=$1 words=$2
    shift 2
    gives "$status" "$words" run --scratch "$scratch" "$@"
}
is_clean() {
    [ -z "$(ls -A "$scratch")" ] && [ "$(ls -A .capstan)" = cluster.yaml ]
}
has() {
    [ "$(cat "$1")" = "$2" ] || fail "$1 has '$(cat "$1")', not '$2'"
}

# The user's own cluster is in the environment, and stays the default.
cluster_up
capstan mkdir /own

mkdir in
echo 1 >in/first
echo '{ capstan get /run/count - || capstan get /in/first -; } | sed s/^/1/ >next
    capstan put next /run/count; exit $2' >count
runs 3 "saved: 1 file, 3 B, to $work/lr=0.1" --in in=/in --out lr=0.1=/run sh count --json 3
runs 0 '"exported": true' --json --out lr=0.1/=capstan:/run/ -- sh count - 0
has lr=0.1/count 111
runs 0 "" --out lr=0.1=/run capstan mv /run/count /run/moved
has lr=0.1/moved 111
[ "$(echo lr=0.1/*)" = lr=0.1/moved ] || fail "the tree is not the last commit: $(ls lr=0.1)"
runs 0 "" --delete --out lr=0.1=/run sh -c '! capstan stat /run/count && capstan mv /run/moved /run/again'
[ "$(echo lr=0.1/*)" = lr=0.1/again ] || fail "--delete leaves $(ls lr=0.1)"
has lr=0.1/.capstan-commits/removed/*/count 111
runs 3 "last commit: 1 in" --out steps=/run sh -c 'capstan put next /run/1.pt; exit 3'
runs 0 "last commit: 2 in $work/steps" --out steps=/run capstan put next /run/2.pt
example doc/commits.md "Going back" | sed 's/results/steps/' | TMPDIR=$scratch sh ||
    fail "the way back"
runs 0 "" --out older=/run sh -c 'capstan stat /run/1.pt && ! capstan stat /run/2.pt'
runs 0 "" --out steps=/run capstan stat /run/2.pt
is_clean || fail "something is left: $(ls "$scratch" .capstan)"
echo "ok: results come back"

runs 2 "REPOSITORY=/PATH" --in in true
runs 2 "lies within" --in in=/run/in --out out=/run true
runs 2 "operand missing"
ln -s "$work" link
runs 2 "this --out lies within the --mount" --out link/new/../m/out=/run --mount m/ touch started
runs 2 "this --in lies within the --mount" --in in=/in --mount link/in touch started
runs 2 "this --mount lies within the --out" --out out=/run --mount out/./m touch started
runs 2 "this --scratch lies within the --mount" --mount "$scratch" touch started
runs 2 "this --scratch lies within the --out" --out link=/run touch started
runs 0 "3 servers" --servers-each 3 capstan up
runs 125 "$work/none" --in none=/in --out out=/run touch started
runs 125 "count" --out count/below=/run touch started
runs 125 "multiple of 4096" --stripe-size 5000 touch started
mkdir -m 555 closed
[ -w closed ] || runs 125 "Permission denied" --out closed=/run touch started
OMPI_COMM_WORLD_SIZE=2 runs 125 "each of 2 tasks" --out out=/run touch started
runs 127 "No such file" ./none
runs 141 "" sh -c 'kill -PIPE $$'
gives 125 "no unfinished export" run --rescue "$root"
[ ! -e started ] && is_clean || fail "a refusal leaves $(ls "$scratch" .capstan)"
echo "ok: wrong input"

# It saves the signals that it has got, well after the first.
cat >saver <<'END'
import os, pathlib, signal, subprocess, time
got = []
for number in signal.SIGTERM, signal.SIGUSR1:
    signal.signal(number, lambda number, _: got.append(signal.Signals(number).name))
pathlib.Path("running").write_text(os.environ["CAPSTAN_ROOT"])
while not got and not os.path.exists("end"):
    time.sleep(0.05)
time.sleep(2.5 if "OMPI_COMM_WORLD_RANK" in os.environ else 1)
subprocess.run(["capstan", "put", "-", "/run/got"], input=" ".join(got) or "none", text=True)
END
has_begun() {
    [ -s running ] || ! kill -0 "$background"
}
start() {
    rm -rf running end out
    setsid capstan run --scratch "$scratch" --out out=/run "$@" 2>report &
    background=$!
    soon has_begun
    [ -s running ] || fail "no program: $(cat report)"
}
# ends STATUS
ends() {
    rc=0
    wait "$background" || rc=$?
    background=
    cat report
    [ $rc = "$1" ] || fail "status $rc, not $1"
}
watcher() {
    sed -n 's/.*process \([0-9]*\) exports.*/\1/p' report
}

start python3 saver
runs 0 "" true # a neighbour
kill "$background"
ends 0 && has out/got SIGTERM
start python3 saver
kill -USR1 "-$background"
ends 0 && has out/got SIGUSR1
start --signal usr1 sh -c 'python3 saver; :'
kill "$background"
ends 138 && has out/got SIGUSR1
start "$MPIRUN" -n 1 python3 saver
kill -KILL "$(watcher)"
kill "$background"
ends 0 && has out/got SIGTERM
if command -v mpiexec.hydra >/dev/null; then # Intel's mpirun is such a script
    start sh -c 'mpiexec.hydra -n 1 python3 saver; exit $?'
    kill "$background"
    ends 0 && has out/got SIGTERM
else
    echo "left out: a script around Hydra (Debian: mpich)"
fi
start python3 saver
kill -KILL "$background"
ends 137
runs 0 "still exports to $PWD/out." --out out=/run true
runs 0 "" --out elsewhere=/run true
! grep "still exports" said || fail "a warning of another repository's job"
: >end
soon is_clean
runs 0 "" --out out=/run true
! grep "still exports" said || fail "a warning of a job that has ended"
has out/got none
echo "ok: signals"

start --delete python3 saver
rm -rf out && : >out && : >end
ends 75
runs 0 "run --rescue" true
sh -c "$(tail -n 1 report)" && fail "a rescue into a file"
rm out && mkdir out && echo later >out/later && echo newer >out/got
sh -c "$(tail -n 1 report)" 2>said && fail "a rescue drops a result beside a newer file"
grep "out/got: conflict.* move it away" said && has out/got newer || fail "it says $(cat said)"
mv out/got out/moved
sh -c "$(tail -n 1 report)" || fail "the rescue fails"
has out/got none && has out/later later
is_clean || fail "the rescue leaves $(ls "$scratch" .capstan)"

start python3 saver
rm -rf out && : >out && : >end
ends 75
rm "$(sed -n 's/.*give them up, remove \(.*\)\. To export.*/\1/p' report)"
runs 0 "" true
is_clean || fail "data that were given up stay: $(ls "$scratch" .capstan)"
echo "ok: a failed export"

# Files outside every --out, --in and /tmp
echo 'capstan mkdir -p /runs/a /tmp /empty
for name in /runs/a/model /data/index /run/x/kept /tmp/scratch /in/new; do echo "$name" | capstan put - $name; done' >typo
runs 75 "kept, although no --out holds them: 2 files" --in in=/in --import in=/data \
    --out typos=/run//x/. sh typo
rescue=$(tail -n 1 said)
has typos/kept /run/x/kept
runs 0 "run --rescue" true
saved=saved-$(ls "$scratch")
: >"$saved"
sh -c "$rescue" && fail "a rescue that cannot save the strays succeeds"
rm "$saved"
sh -c "$rescue" || fail "the rescue of strays fails"
has "$saved/runs/a/model" /runs/a/model
has "$saved/data/index" /data/index
[ "$(find "$saved" -type f | wc -l) $(stat -c %a "$saved")" = '2 700' ] || fail "$(ls -lR "$saved")"
is_clean || fail "the rescue leaves $(ls "$scratch" .capstan)"

# One file at / exempts no other. A failed export comes on top.
runs 75 '"/stray"' --json --in in/first=/ --out typos=/run sh -c \
    'capstan put typo /stray; rm -r typos; : >typos; capstan put typo /run/late'
rm typos
saved=saved-$(ls "$scratch")
capstan run --rescue "$scratch"/* || fail "the rescue of both fails"
cmp typo typos/late && [ "$(ls "$saved")" = stray ] || fail "the rescue has saved $(ls "$saved")"

# The guard of a killed `capstan run` keeps them too.
start sh -c 'capstan put typo /stray; python3 saver'
kill -KILL "$background"
ends 137
: >end
soon grep -q "run --rescue" report
soon sh -c '! capstan status --root "$1"' - "$(cat running)"
saved=saved-$(ls "$scratch")
soon capstan run --rescue "$(cat running)"
cmp typo "$saved/stray" && has out/got none || fail "the guard has discarded a result"
echo "ok: strays"

# All is killed. Later runs keep the data until the user gives them up.
start python3 saver
dead=$(cat running)
pkill -KILL -P "$background" -f 'part --guard'
kill -KILL "-$background" "$(watcher)" "$(cat "$dead/s1.pid")"
ends 137
soon_says "To give them up" capstan run --scratch "$scratch" true
[ -d "$dead/s1" ] || fail "data that were not exported are gone"
rm "$(sed -n 's/.*remove \(.*\)\. To export.*/\1/p' said)"
runs 0 "" true
is_clean || fail "a later run leaves $(ls "$scratch" .capstan)"
echo "ok: SIGKILL"

# late FIRST SECOND: a job is killed whole, another runs, and then the first is rescued.
late() {
    rm -rf out running end
    runs 0 "" --out out=/run capstan put count /run/old
    setsid capstan run --scratch "$scratch" --out out=/run bash -c \
        "echo >running; until [ -e stopped ]; do sleep 0.1; done; $1
        rm stopped; sleep 600" 2>report &
    background=$!
    soon test -s running
    dead=$(echo "$scratch"/*)
    kill -STOP "$(watcher)"
    : >stopped
    soon test ! -e stopped
    kill -KILL "$(pgrep -P "$background" -f 'part --guard')"
    kill -KILL "-$background" "$(watcher)" "$(cat "$dead/s1.pid")"
    ends 137
    runs 0 "" --out out=/run bash -c "$2"
    capstan commits out >before
    gives 0 "all is exported" run --rescue "$dead"
    capstan commits out >after
}
late 'echo 1 >capstan:/run/result' 'echo 2 >capstan:/run/result; echo 2 >capstan:/run/old'
has out/result 2 && has out/.capstan-commits/aside/*/result 1
cmp before after && grep "stays the last" said || fail "a late rescue has made a commit"
late 'exec 3>capstan:/run/ckpt.tmp; printf half >&3' 'echo 2 >capstan:/run/result'
cmp before after && [ ! -e out/ckpt.tmp ] || fail "a late rescue adds an unfinished file"
has out/.capstan-commits/aside/*/ckpt.tmp half
late 'echo 1 >capstan:/run/mine' 'echo 2 >capstan:/run/result'
has out/mine 1 && has out/result 2
is_clean || fail "a late rescue leaves $(ls "$scratch" .capstan)"
echo "ok: late rescues, and jobs that share a repository"

SLURM_JOB_ID=7 sh -c 'export SLURM_TASK_PID=$$; capstan up; capstan down --purge; :' 2>said
grep "not this job's cluster" said || fail "a job purges its submitter's cluster"
env -u CAPSTAN_CLUSTER capstan stat /own || fail "the user's own cluster is gone"
SLURM_JOB_ID=7 gives 0 "" down --purge --root "$root"
SLURM_JOB_ID=8 SLURM_TASK_PID=$$ capstan up || fail "up in a job"
SLURM_JOB_ID=9 gives 1 "belongs to job 8" up
SLURM_JOB_ID=9 gives 1 "belongs to job 8" down --purge
SLURM_JOB_ID=8 gives 0 "" down --purge
[ ! -e "$root" ] || fail "a purge leaves $(ls "$root")"
echo "ok: no job purges another's cluster"
