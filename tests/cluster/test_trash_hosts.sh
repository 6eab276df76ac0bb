# SPDX-License-Identifier: BSD-3-Clause
# The trash on test hosts with two copies. A tree is removed through a mount, a host is lost, the
# cluster is repaired, balanced and scrubbed, and the tree comes back equal. fsck leaves the trash
# alone.
. "$top_srcdir/tests/cluster/hosts.sh"
. "$top_srcdir/tests/agents/upkeep.sh"
command -v etcd >/dev/null || skip "no etcd (Debian: apt install etcd-server)"
need_fuse
[ "$(df --output=pcent "$work" | tr -dc 0-9)" -lt 88 ] || skip "no trash stays on a disk this full"

root="$HOSTS_STATE/disk/root"
show_logs() {
    tail -n 20 "$HOSTS_STATE"/h*.disk/root/s*.log
}

ask() {
    timeout 120 "$hosts" run h5 "$capstan" "$@"
}
is_repaired() {
    ask target map >"$work/map" 2>"$work/said" </dev/null && says "redundancy: full" ask status &&
        [ "$(sed -n '/name: .\?s1/,/name: .\?s2/p' "$work/map" | grep -c "id:")" = 0 ]
}
cat >"$work/tree.py" <<'END'
import hashlib, os, random, stat, sys

def make() -> None:
    random.seed(66)
    for i in range(60):
        directory = "/".join(["tree", *random.choices("ab", k=i % 4)])
        os.makedirs(directory, exist_ok=True)
        with open(f"{directory}/new", "wb") as file:
            file.write(random.randbytes(random.choice([0, 100, 5000, 700000])))
        os.rename(f"{directory}/new", path := f"{directory}/{i}")
        for each in (path, directory):
            os.setxattr(each, "user.number", b"%d" % i)
            os.chown(each, 51000 + i % 3, 52000 + i % 2)
            os.chmod(each, random.choice([0o700, 0o2750, 0o755]))
        if i % 7 == 0:
            os.link(path, f"tree/hard{i}")
            os.symlink(f"../{path}", f"tree/soft{i}")

def describe(path: str) -> None:
    it = os.lstat(path)
    names = sorted(os.listdir(path)) if stat.S_ISDIR(it.st_mode) else []
    print(path, it.st_mode, it.st_uid, it.st_gid, it.st_nlink, it.st_size, it.st_mtime_ns,
          os.readlink(path) if stat.S_ISLNK(it.st_mode) else os.getxattr(path, "user.number"),
          stat.S_ISREG(it.st_mode) and hashlib.sha256(open(path, "rb").read()).hexdigest())
    for name in names:
        describe(f"{path}/{name}")

os.chdir(sys.argv[1])
make() if sys.argv[2] == "make" else describe("tree")
END
mkdir "$work/mnt"

hosts_up 5
on h5 0 "" "$capstan" up --root "$root" --agent "$hosts agent" --hosts h1,h2,h3,h4 \
    --servers-each 1 --targets 1 --copies 2 --stripe-size 65536
export CAPSTAN_CLUSTER="$root/cluster.yaml"
at_last says "redundancy: full" ask status
on h5 0 "trash: keeps 3d" "$capstan" upkeep --trash 3d --repair-after 2s

on h5 0 "" "$capstan" mount --log "$work/first.log" "$work/mnt"
on h5 0 "" python3 "$work/tree.py" "$work/mnt" make
on h5 0 "" python3 "$work/tree.py" "$work/mnt" describe
mv "$work/said" "$work/before"
on h5 0 "" rm -r "$work/mnt/tree"
on h5 0 "" "$capstan" fsck --repair
on h5 0 "" ls -A "$work/mnt"
[ ! -s "$work/said" ] || fail "after fsck: $(cat "$work/said")"
on h5 0 "" "$capstan" umount "$work/mnt"
at_last holds "it['trash']['files'] == 60" ask df

"$hosts" crash h1
at_last is_repaired
"$hosts" start h1
on h5 0 "" "$capstan" up --root "$root"
on h5 0 "" "$capstan" balance
! is_repaired || fail "balance gives the host that has returned nothing"
on h5 0 " 0 damaged blocks" "$capstan" scrub
on h5 0 "" "$capstan" fsck

on h5 0 "$(wc -l <"$work/before") restored" "$capstan" undelete --since 1h /tree
on h5 0 "" "$capstan" mount --log "$work/new.log" "$work/mnt"
on h5 0 "" python3 "$work/tree.py" "$work/mnt" describe
diff "$work/before" "$work/said" || fail "the tree has changed"
on h5 0 "" "$capstan" umount "$work/mnt"
at_last says "trash: keeps 3d; " ask df
at_last holds "it['trash']['files'] == 0" ask df
on h5 0 "" "$capstan" fsck
on h5 0 "" "$capstan" down --root "$root"
