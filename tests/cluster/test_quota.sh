# SPDX-License-Identifier: BSD-3-Clause
# Quotas on a cluster that knows its users and has no etcd: what the command shows and
# refuses; EDQUOT through tools, a mount and MPI_File; scans that come by themselves.
. "$top_srcdir/tests/auth/users.sh"
. "$top_srcdir/tests/agents/upkeep.sh"
need_fuse

munge_up --servers 2 --stripe-size 65536
for user in $one $two; do
    { "$capstan" mkdir /$user && "$capstan" chown $user:$user /$user; } || fail "directory"
done
head -c 4194304 /dev/urandom >"$work/data"
chmod 644 "$work/data"
put() {
    as_user "$1" "$capstan" put "$work/data" "/$1/$2"
}
quiet_put() {
    put "$@" 2>"$work/said"
}
refuses() {
    holds "it['users'][0]['refuses_$1']" as_user $one "$capstan" quota
}

refused "which user" "$capstan" quota set --bytes 1G
refused "needs --bytes or --files" "$capstan" quota set $one
refused "takes neither" "$capstan" quota remove $one --files 1
refused "no such user" "$capstan" quota set no-such-user --bytes 1G
refused "not one of" "$capstan" quota lift $one
refused "not a number" "$capstan" quota set $one --bytes much
refused "'admins'" as_user $one "$capstan" quota set $one --bytes 1T
refused "'admins'" as_user $one "$capstan" quota scan
refused "'admins'" as_user $one "$capstan" upkeep pause
refused "only administrators" as_user $one "$capstan" quota show $two

# Usage is shown without limits, and nothing runs for it.
{ put $one a && put $two a; } || fail "put"
says "capstan quota scan" as_user $one "$capstan" quota || fail "no word of the first scan"
holds "[(u['uid'], u['files'], u['bytes'] >> 22) for u in it['users']][1:] ==
       [($one, 2, 1), ($two, 2, 1)]" "$capstan" quota scan || fail "scan: $(cat "$work/said")"
holds "[u['uid'] for u in it['users']] == [$one]" as_user $one "$capstan" quota ||
    fail "a user sees $(cat "$work/said")"
no_keeper || fail "a keeper runs"
holds "(it['users'][0]['user'], it['users'][0]['bytes_limit']) == ('root', 2 << 40)" \
    "$capstan" quota set root --bytes 2T || fail "by name: $(cat "$work/said")"
"$capstan" quota remove root >/dev/null || fail "remove"

# The user passes the limit, and a scan that nobody has asked for finds that.
"$capstan" upkeep --quota-every 1s >/dev/null || fail "upkeep"
"$capstan" quota set $one --bytes 7M >/dev/null || fail "set"
put $one b || fail "refused below the limit"
at_last refuses writes
refused "Disk quota exceeded" put $one c
grep -q "capstan quota.*remove files" "$work/said" || fail "no remedy: $(cat "$work/said")"
refused "Disk quota exceeded" put $one b
as_user $one "$capstan" get /$one/b - | cmp - "$work/data" || fail "a refused put takes the old file"
says "writes" as_user $one "$capstan" quota || fail "not shown: $(cat "$work/said")"
put $two b || fail "another user is refused"

mount_up "$work/mnt"
refused "Disk quota exceeded" as_user $one cp "$work/data" "$work/mnt/$one/d"
refused "Disk quota exceeded" as_user $one fallocate -l 1M "$work/mnt/$one/d"
as_user $one cmp "$work/data" "$work/mnt/$one/a" || fail "reading"
as_user $two cp "$work/data" "$work/mnt/$two/d" || fail "another user, on the mount"
# A write goes by its own user, not by that of the mount's request before.
python3 - "$work/mnt" $one $two <<'END' || fail "users who take turns on the mount"
import errno, os, sys

files = {int(user): os.open(f"{sys.argv[1]}/{user}/d", os.O_WRONLY) for user in sys.argv[2:]}
for user in list(files) * 20:
    os.seteuid(user)
    try:
        code = os.write(files[user], b"x") - 1
    except OSError as error:
        code = error.errno
    os.seteuid(0)
    assert code == (errno.EDQUOT if user == int(sys.argv[2]) else 0), (user, code)
END

cat >"$work/job.py" <<'END'
from mpi4py import MPI
import sys

file = MPI.File.Open(MPI.COMM_WORLD, sys.argv[1], MPI.MODE_RDWR)
data = bytearray(1 << 20)
at = MPI.COMM_WORLD.rank * len(data)
new = at + (1 << 23)
for call, arguments in ((file.Write_at, (new, data)), (file.Write_at_all, (new, data)),
                        (file.Preallocate, (1 << 24,))):
    try:
        call(*arguments)
        sys.exit(f"{call.__name__} is not refused")
    except MPI.Exception as error:
        assert error.Get_error_class() == MPI.ERR_QUOTA, (call.__name__, error)
file.Read_at_all(at, data)
assert data == open(sys.argv[2], "rb").read()[at:at + len(data)]
file.Write_at_all(at, data)
file.Close()
END
for python in ${CAPSTAN_TEST_PYTHON:-python3 /usr/bin/python3} none; do
    "$python" -c "import importlib.util as u; assert u.find_spec('mpi4py')" 2>/dev/null && break
done
mkdir "$work/home" && chown $one "$work/home"
[ "$python" != none ] || echo "left out: MPI_ERR_QUOTA, without mpi4py"
[ "$python" = none ] ||
    CAPSTAN_TEST_TIMEOUT=180 as_user $one env HOME="$work/home" TMPDIR="$work/home" "$MPIRUN" \
        --oversubscribe -n 2 "$python" "$work/job.py" capstan:/$one/a "$work/data" </dev/null ||
    fail "MPI_ERR_QUOTA"
"$capstan" umount "$work/mnt" || fail "umount"

# Servers that have been killed refuse from their first request on.
kill -9 "$(server_pid s1)" "$(server_pid s2)"
at_last no_keeper
cluster_up
refused "Disk quota exceeded" put $one c

# The remedy.
as_user $one "$capstan" rm /$one/b || fail "rm"
at_last quiet_put $one c

# The limit that is not given stays; without any the scans end.
holds "it['users'][0]['bytes_limit'] == 7 << 20" "$capstan" quota set $one --files 2 ||
    fail "set --files: $(cat "$work/said")"
at_last refuses files
refused "Disk quota exceeded" as_user $one "$capstan" mkdir /$one/dir
"$capstan" quota remove $one >/dev/null || fail "remove"
at_last quiet_put $one e
scans_have_ended() {
    "$capstan" quota >"$work/before" && sleep 2.5 && "$capstan" quota | cmp -s - "$work/before"
}
at_last scans_have_ended
