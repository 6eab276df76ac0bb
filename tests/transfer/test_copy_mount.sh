#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# What copy_model.py cannot draw: streams, signals, temporary files, a second cluster, sync and
# archives beside a mount, and the blocks and inodes that a mount and the preload library show.
set -eu
. "$top_srcdir/tests/cluster/lib.sh"

cap() {
    timeout 120 "$capstan" "$@" || fail "$*"
}

says() { # STATUS WORDS ARG...
    (set +e && gives "$@") || exit 1
}

takes_little() { # FILE...
    for file; do
        [ "$(stat -c %b "$file")" -lt 2048 ] || fail "$file has $(stat -c %b "$file") blocks"
    done
}

umask 022
cluster_up --servers 2
cd "$work"
mkdir mnt cached
[ -w /dev/fuse ] || skip "no /dev/fuse"
"$capstan" mount mnt || fail "mount"
finish() {
    exec 3>&-
    for point in mnt cached; do "$capstan" umount "$work/$point" 2>/dev/null || :; done
    "$capstan" down --root "$work/other" >/dev/null 2>&1 || :
    chmod -R u+w "$work" 2>/dev/null || :
    end
}
trap finish EXIT
cap mount --close-to-open cached

# --- one file by two ways -----------------------------------------------------------
mkdir mnt/same
echo bytes >mnt/same/file
ln mnt/same/file mnt/same/twin
says 1 'is the file that was' put - /same/twin <mnt/same/file
says 1 'is the file that was' get /same/file /dev/fd/4 4<>mnt/same/twin
cat cached/same/file >/dev/null
touch -a -d @1 mnt/same/file # the other mount may still show the old times
says 1 'is the file that was' put cached/same/file /same
ln -s "$work/mnt/same/file" mnt/absolute
says 1 'is the file that was' cp -r capstan:/absolute capstan:/same/file
says 1 'is the same file' mv /absolute /same/file
mkdir links
ln -s "$work/mnt/same/file" links/file
says 1 'a symbolic link to itself' sync --overwrite links capstan:/same
[ "$(cat mnt/same/file mnt/same/twin | xargs)" = 'bytes bytes' ] || fail "the file is lost"

mkdir mnt/archive mnt/runs
echo run >mnt/runs/a
cap tier archive --no-mover --to "$work/mnt/archive" /runs
says 1 'a part of it' tier archive --no-mover --to "$work/mnt/archive" "/archive/$(ls mnt/archive)/runs"

# The root of another cluster has the same number, and here also the same atime.
mkdir home
HOME=$work/home SLURM_JOB_ID='' cap up --root "$work/other"
mkdir -p stamp
touch -d @1 stamp mnt
cap cp -rp --root "$work/other" stamp/. capstan:/
cap sync --root "$work/other" --include /same/ --exclude '*' mnt capstan:/copy
cap down --root "$work/other"
echo "ok: identity"

# --- holes and blocks ---------------------------------------------------------------
mkdir sparse
echo head >sparse/image
truncate -s 40M sparse/image
echo middle >>sparse/image
truncate -s 80M sparse/image
head -c 3M /dev/zero >sparse/zeros
cap sync sparse capstan:/sparse
cap sync capstan:/sparse back
cap seal /sparse/image
cap get /sparse/image sealed
cap get /sparse/image - | cmp - sparse/image || fail "a stream lacks the zeros"
for copy in mnt/sparse/image cached/sparse/image back/image sealed; do
    cmp sparse/image $copy || fail "$copy differs"
    takes_little $copy
done
[ "$(stat -c %b mnt/sparse/zeros)" -ge 6144 ] || fail "written zeros have become holes"
truncate -s 2M mnt/filled
takes_little mnt/filled
dd if=sparse/zeros of=mnt/filled bs=1M count=2 conv=notrunc status=none
[ "$(stat -c %b mnt/filled)" -ge 4096 ] || fail "new blocks are not shown"

inodes=$(stat -f -c %c "$root")
[ "$(stat -f -c %c mnt)" = "$inodes" ] || fail "df -i: $(df -i mnt "$root")"
[ "$inodes" = 0 ] || [ "$(stat -f -c %d mnt)" -gt 0 ] || fail "no inode is free"
preload=$top_builddir/src/posix/.libs/libcapstan_posix.so
if LD_PRELOAD=$preload stat /capstan >/dev/null 2>&1; then
    [ "$(LD_PRELOAD=$preload stat -c %b /capstan/sparse/image)" -lt 2048 ] || fail "preload: blocks"
    [ "$(LD_PRELOAD=$preload stat -f -c %c /capstan)" = "$inodes" ] || fail "preload: inodes"
else
    echo "left out: the preload library"
fi
echo "ok: holes"

# --- an interrupted copy is repeated ------------------------------------------------
mkdir -p set/a set/b
echo linked >set/a/first
ln set/a/first set/b/second
head -c 1M /dev/urandom >set/a/large
(cd set/b && seq 700 | xargs touch)
chmod 555 set/a set/b
# A lease holds the copy in its open() of b's first file, until the signal has been sent.
python3 - "$capstan" cp -a -j 1 set capstan:/ <<'END' || fail "the copy was not interrupted"
import fcntl, os, signal, subprocess, sys
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGIO])
held = os.open("set/b/1", os.O_RDWR)
fcntl.fcntl(held, fcntl.F_SETLEASE, fcntl.F_WRLCK)
copy = subprocess.Popen(sys.argv[1:])
has_opened = signal.sigtimedwait([signal.SIGIO], 300)
copy.terminate()
os.close(held)
sys.exit(copy.wait() == 0 or not has_opened)
END
[ -d mnt/set/a ] && [ ! -e mnt/set/b/second ] || fail "the copy has stopped elsewhere: $(ls mnt/set/*)"
[ "$(stat -c %a mnt/set/a)" = 700 ] || fail "an unfinished copy has closed a directory"
cap cp -an set capstan:/
diff -r set mnt/set || fail "the second command has not completed the copy"
[ "$(stat -c '%a %h' mnt/set/a mnt/set/b mnt/set/b/second | xargs)" = '555 2 555 2 644 2' ] ||
    fail "modes or links: $(ls -lR mnt/set | head)"
cap cp -a set/a set/b capstan:/set
[ "$(stat -c %h mnt/set/b/second)" = 2 ] || fail "a copy over a copy has lost a link"
echo "ok: repeating"

# --- only dead commands' files are swept --------------------------------------------
# Those of another host: one finished with its source's time, a stream that has been silent for
# two hours, and a file that has.
mkdir mnt/swept
name=mnt/swept/.capstan-sync-00000001-1-
earlier=$(printf %x $((($(date +%s) - 10000) * 1000000000)))
touch -d 2001-01-01 "$name${earlier}1"
touch -d '2 hours ago' "${name}0${earlier}2" "$name${earlier}3"
cap put -r stamp/. /swept
[ -e "$name${earlier}1" ] && [ -e "${name}0${earlier}2" ] && [ ! -e "$name${earlier}3" ] ||
    fail "the sweep has left: $(ls -A mnt/swept)"
if unshare -pf true 2>/dev/null; then
    mkfifo stream
    "$capstan" put - /swept/stream <stream &
    background=$!
    exec 3>stream
    cat sparse/zeros sparse/zeros >&3
    unshare -pf "$capstan" put -r stamp/. /swept 3>&- || fail "put in a container"
    exec 3>&-
    wait $background || fail "a container has swept a live command's file"
    background=
else
    echo "left out: a PID namespace"
fi
echo "ok: sweeping"

# --- an attribute that the cluster cannot hold --------------------------------------
echo bytes >marked
if python3 -c 'import os; os.setxattr("marked", "user.long", bytes(5000))' 2>/dev/null; then
    says 0 'user.long is not kept' cp -a marked capstan:/
else
    echo "left out: an attribute of 5,000 bytes"
fi
mkdir reserved
echo bytes >reserved/file
if python3 -c 'import os; os.setxattr("reserved/file", "user.capstan.x", b"1")' 2>/dev/null; then
    says 0 'user.capstan.x is not kept: the name is reserved' cp -a reserved capstan:/
else
    echo "left out: reserved attributes"
fi

# --- a silent target may have the imports of a file ---------------------------------
for dir in 1 2 3 4 5 6 7 8; do
    cap mkdir /origins-$dir
    for name in 1 2; do echo $name >mnt/origins-$dir/$name; done
done
sync mnt/origins-*/* mnt
kill -9 "$(server_pid s2)"
for dir in origins-1 origins-2 origins-3 origins-4 origins-5 origins-6 origins-7 origins-8; do
    # shellcheck disable=SC2046 # names of files
    set -- $(for name in 1 2; do
        "$capstan" stat --timeout 1 /$dir/$name >/dev/null 2>&1 && echo $name || break
    done)
    [ $# -lt 2 ] || break
done
[ $# -ge 2 ] || fail "each file needs both servers"
cap up --root "$root"
cap import mnt/$dir /imported
kill -9 "$(server_pid s2)"
says 1 'start its servers' rm --timeout 1 "/$dir/$1"
says 1 'remove it first through a mount' mv --timeout 1 "/$dir/$1" /$dir/renamed
timeout 60 rm "mnt/$dir/$2" || fail "the remedy for a file that was not imported"
cap up --root "$root"
cap rm "/$dir/$1"
[ "$(cap get "/imported/$1" -)" = "$1" ] || fail "the import has lost its bytes"
cap mover --stop mnt/$dir
echo "ok: origins"
