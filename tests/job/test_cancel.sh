# SPDX-License-Identifier: BSD-3-Clause
# shellcheck disable=SC2154,SC2016
# scancel ends a script without `exec`, so Slurm kills `capstan run` at once. All saves are exported.
job_hosts=2 job_user=root # /dev/fuse may be closed to others
. "$top_srcdir/tests/job/slurm.sh"

(: <>/dev/fuse) 2>/dev/null || skip "no /dev/fuse"
cat >ranks.py <<'END'
import os, pathlib, signal, sys, time
rank = os.environ["SLURM_PROCID"]
def save(name):
    path = pathlib.Path(sys.argv[1], f"{name}.{rank}")
    path.with_name(f"{rank}.tmp").write_bytes(bytes(range(256)) * 4000)
    path.with_name(f"{rank}.tmp").rename(path)
    pathlib.Path(f"saved-{name}.{rank}").touch()
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
save("first")
while not os.path.exists("go"):
    time.sleep(0.05)
save("second")
signal.sigwait([signal.SIGTERM])
save("last")
END
mkdir data && echo 1 >data/one
has_left() {
    [ -z "$(as_user squeue -h -j "$job")" ]
}
slurm_start "${slurm_trackers%% *}"
# Nodes that are containers of one machine have the same boot id.
for nodes in machines containers; do
    [ $nodes = machines ] || cat "$HOSTS_STATE/h1.boot" >"$HOSTS_STATE/h2.boot"
    rm -rf go saved-* out
    job=$(as_user sbatch --parsable -N 2 -o $nodes.out --wrap "
        capstan run --scratch $nvme --import data --out out -- srun python3 ranks.py out
        echo not reached") || fail sbatch
    soon test -e out/first.0 -a -e out/first.1
    touch go
    soon test -e saved-second.0 -a -e saved-second.1
    as_user scancel "$job"
    soon has_left
    for name in first.0 first.1 second.0 second.1 last.0 last.1; do
        [ "$(wc -c <out/$name)" = 1024000 ] || fail "$nodes: $name is lost"
    done
    soon is_clean
    echo "ok: $nodes"
done
