#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# capstan cp, find, du and rm on a tree of every kind of file, against what cp,
# find, du and rm do with the same tree here.
set -eu
. "$top_srcdir/tests/cluster/lib.sh"

refuses() { # STATUS WORDS COMMAND...
    wanted=$1 words=$2 rc=0
    shift 2
    timeout 120 "$capstan" "$@" >"$work/said" 2>&1 || rc=$?
    [ "$rc" = "$wanted" ] ||
        fail "$* ended with $rc, not $wanted: $(cat "$work/said")"
    grep -qF -- "$words" "$work/said" ||
        fail "$* did not say '$words': $(cat "$work/said")"
}

cap() {
    timeout 120 "$capstan" "$@" || fail "$*"
}

# What a tree is: type, mode, size, time, name, where a link leads; and bytes.
picture() {
    (cd "$1" && find . -type d -printf '%y %m %T@ %p\n' -o \
        -printf '%y %m %s %T@ %p %l\n' | sort &&
        find . -type f -exec md5sum {} + | sort -k 2)
}

cluster_up --servers 2 --auth none # another user works on it too
tree=$work/tree
mkdir -p "$tree/a/b/c" "$tree/locked" "$tree/empty dir"
head -c 9000001 /dev/urandom >"$tree/a/big"
head -c 4194304 "$tree/a/big" >"$tree/a/b/chunk"
: >"$tree/a/none"
for i in $(seq 300); do echo "$i" >"$tree/a/b/c/f$i"; done
echo secret >"$tree/locked/file"
echo "a name" >"$tree/with 'quotes' and a *"
ln -s a/big "$tree/link"
ln -s /nowhere "$tree/dangling"
ln "$tree/a/none" "$tree/other name"
mkfifo "$tree/fifo"
chmod 4711 "$tree/a/b/chunk"
chmod 500 "$tree/locked"
touch -d 2001-02-03T04:05:06.789 "$tree/a/big" "$tree/a/b" "$tree/locked"

# --- there, within, and back --------------------------------------------------
cap cp -rp "$tree" capstan:/t
cap cp -rp --jobs 3 capstan:/t capstan:/within
cap cp -rp capstan:/within "$work/back"
picture "$tree" >"$work/before"
picture "$work/back" >"$work/after"
diff "$work/before" "$work/after" || fail "the tree came back changed"
cap cp -r capstan:/t/a capstan:/t/link "$work/back/locked"
cmp "$tree/a/big" "$work/back/locked/a/big" || fail "into a directory"
[ -L "$work/back/locked/link" ] || fail "a link was followed"
cap cp capstan:/t/link "$work/followed"
cmp "$tree/a/big" "$work/followed" || fail "a link was not followed"
cap cp capstan:/t/a/big capstan:/t/a/none capstan:/t/a/b
mkdir -p "$work/twice/1/d" "$work/twice/2/d"
echo 1 | tee "$work/twice/1/f" >"$work/twice/1/d/first"
echo 2 | tee "$work/twice/2/f" >"$work/twice/2/d/second"
cap mkdir /twice
refuses 1 '2/f: will not overwrite just-created /twice/f' put "$work/twice/1/f" "$work/twice/2/f" /twice
refuses 0 'is named more than once' put -r "$work/twice/1/d" "$work/twice/2/d" "$work/twice/1/d/" /twice
[ "$(for name in f d/first d/second; do cap get /twice/$name -; done | xargs)" = '1 1 2' ] ||
    fail "operands of one name"
echo 2 | tee "$work/twice/2/d/first" >"$work/twice/2/d/third"
cap put -r "$work/twice/1/d/.." "$work/twice/2/d" "$work/twice/2/f" /twice
[ "$(for name in f d/first d/third; do cap get /twice/$name -; done | xargs)" = '2 2 2' ] ||
    fail "entries of one name"

# -p also counts for directories that exist.
chmod 750 "$work/twice/1/d"
touch -d 2002-03-04 "$work/twice/1/d"
cap cp -rp "$work/twice/1/d" capstan:/twice
cap cp -rp capstan:/twice/d "$work/twice/2"
[ "$(stat -c '%a %Y' "$work/twice/2/d")" = "$(stat -c '%a %Y' "$work/twice/1/d")" ] ||
    fail "a directory has kept its own mode or time"

# A directory's time is that of its last change, which a listing does not have.
cap mkdir -p /times/1 /times/2 /times/3 /times/4
for i in 1 2 3 4; do cap put "$tree/a/none" /times/$i/f; done
cap cp -a capstan:/times capstan:/times.a
cap clone /times /times.clone >/dev/null
cap cp -rp capstan:/times "$work/times"
mkdir "$work/times.archive"
cap tier archive --no-mover --to "$work/times.archive" /times >/dev/null
python3 - "$capstan" "$work/times" <<'END' || fail "the times of directories"
import json, os, pathlib, subprocess, sys
def ask(*words):
    return json.loads(subprocess.check_output([sys.argv[1], *words, "--json"]))
def times(entries):
    return sorted((entry["path"][-1], entry["mtime_ns"]) for entry in entries)
wanted = times(ask("stat", f"/times/{i}") for i in "1234")
assert wanted == times(ask("ls", "/times"))
assert wanted == times(ask("find", "/times", "-mindepth", "1", "-type", "d"))
for copy in "a", "clone":
    assert wanted == times(ask("stat", f"/times.{copy}/{i}") for i in "1234"), copy
assert wanted == [(i, os.stat(f"{sys.argv[2]}/{i}").st_mtime_ns) for i in "1234"]
(manifest,) = pathlib.Path(sys.argv[2] + ".archive").rglob("*.manifest")
assert all(str(time) in manifest.read_text() for _, time in wanted)
END
cap rm -r /times /times.a /times.clone

# A dangling link is not written through, and nothing is copied into itself.
ln -s elsewhere "$work/twice/dangling"
cap cp -r "$work/twice/dangling" capstan:/twice
refuses 1 'dangling: is a symbolic link that leads nowhere' get /twice/f "$work/twice/dangling"
refuses 1 'dangling: is a symbolic link that leads nowhere' put "$work/twice/1/f" /twice/dangling
[ ! -e "$work/twice/elsewhere" ] || fail "a dangling link was followed"
ln -s d "$work/twice/way"
cap cp -r "$work/twice/way" capstan:/twice
cap find /twice | sort >"$work/before"
for to in /twice/d /twice/d/new/ twice/way/new /twice; do
    refuses 1 'cannot be copied into itself' cp -r capstan:/twice/d "capstan:$to"
done
cap find /twice | sort | diff "$work/before" - || fail "a refused copy has made something"
cap rm -r /twice
cap cp capstan:/t/a/b/big - | cmp - "$tree/a/big" || fail "to a stream"
echo streamed | cap cp - capstan:/streamed
[ "$(cap cp capstan:/streamed -)" = streamed ] || fail "from a stream"
[ "$(cap cp capstan:/t/fifo capstan:/streamed capstan:/within -r &&
    cap stat --json /within/fifo | grep -c fifo)" -ge 1 ] || fail "a pipe"
cap cp -n capstan:/t/a/big capstan:/streamed
[ "$(cap cp capstan:/streamed -)" = streamed ] || fail "no-clobber clobbers"
echo "ok: copies"

# --- a file is replaced by a rename, and its successor looks like it --------------
# interrupted SIGNAL ARG...: of a command that has read 9 MB of its input
interrupted() {
    python3 - "$tree/a/big" "$capstan" "$@" <<'END' || fail "interrupted $*"
import signal, subprocess, sys
copy = subprocess.Popen([sys.argv[2], *sys.argv[4:]], stdin=subprocess.PIPE)
copy.stdin.write(open(sys.argv[1], "rb").read())
copy.stdin.flush()
copy.send_signal(signal.Signals["SIG" + sys.argv[3]])
copy.stdin.close()
assert copy.wait() != 0
END
}
cap mkdir /replaced
echo old | cap put --stripe-size 8k - /replaced/file
cap chmod 604 /replaced/file
for signal in TERM KILL; do
    interrupted $signal put - /replaced/file
    [ "$(cap get /replaced/file -)" = old ] || fail "SIG$signal has lost the old file"
done
interrupted KILL put - /replaced/new
refuses 1 'No such file' stat /replaced/new
cap put "$tree/a/big" /replaced/file
[ "$(cap find /replaced -type f)" = /replaced/file ] || fail "litter: $(cap find /replaced)"
cap stat --json /replaced/file | tr -d ' \n' | grep -q '"mode":"0604".*8192' ||
    fail "mode or layout were lost: $(cap stat /replaced/file)"
echo old >"$work/one"
ln -s one "$work/soft"
cap get /streamed "$work/soft"
ln "$work/one" "$work/two"
[ -L "$work/soft" ] || fail "a link was replaced"
refuses 0 'has other names, so it is overwritten in place' get /replaced/file "$work/one"
cmp "$tree/a/big" "$work/two" || fail "a hard link was broken"
inode=$(stat -c %i "$work/said")
cap get /streamed /dev/stdout >"$work/said"
[ "$(stat -c %i "$work/said") $(cat "$work/said")" = "$inode streamed" ] || fail /dev/stdout
mkdir "$work/loop"
ln -s . "$work/loop/again"
refuses 1 'again: Too many levels' put -r "$work/loop" /replaced
refuses 0 '1 symbolic links point outside it' cp -r "$tree" capstan:/replaced
cap rm -r /replaced
echo "ok: replacing"

# --- modes and the umask, as cp, mkdir and the shell have them -------------------
modes() { # DIRECTORY of the cluster
    cap find "$1" --json | python3 -c '
import json, sys
top = sys.argv[1]
for found in sorted(json.load(sys.stdin), key=lambda found: found["path"]):
    print(int(found["mode"], 8), "." + found["path"][len(top):])' "$1"
}

modes_here() { # DIRECTORY
    python3 - "$1" <<'END'
import os, sys
os.chdir(sys.argv[1])
found = ["."] + [os.path.join(top, name) for top, dirs, files in os.walk(".")
                 for name in dirs + files]
for path in sorted(found):
    print(os.stat(path).st_mode & 0o7777, path)
END
}

source=$work/modes
mkdir -p "$source/shared" "$source/locked/below" "$source/own"
for mode in 400 444 600 640 664 666 755 4755 777; do
    echo "$mode" >"$source/shared/$mode"
    chmod "$mode" "$source/shared/$mode"
done
[ "$(id -u)" != 0 ] || (umask 777 && : >"$source/own/closed")
chmod 1777 "$source/shared"
chmod 550 "$source/locked"
chmod 700 "$source/own"
cap cp -rp "$source" capstan:/modes
for mask in 002 027 077; do
    (
        umask $mask
        cp -r "$source" "$work/cp.$mask"
        cap cp -r "$source" "capstan:/cp.$mask"
        cap put -r "$source" "capstan:/put.$mask"
        cap cp -r capstan:/modes "capstan:/within.$mask"
        cap cp -r capstan:/modes "$work/back.$mask"
        mkdir -p "$work/cp.$mask/new/dir"
        echo streamed | tee "$work/cp.$mask/new/stream" |
            cap cp - "capstan:/stream.$mask"
        for copy in cp put within; do
            cap mkdir -p "/$copy.$mask/new/dir"
            cap cp "capstan:/stream.$mask" "capstan:/$copy.$mask/new/stream"
        done
    )
    modes_here "$work/cp.$mask" >"$work/oracle"
    for copy in cp put within; do
        modes "/$copy.$mask" >"$work/said"
        diff "$work/oracle" "$work/said" || fail "modes: $copy, umask $mask"
    done
    modes_here "$work/back.$mask" >"$work/said"
    grep -v /new "$work/oracle" | diff - "$work/said" ||
        fail "modes: back, umask $mask"
done
(umask 027 && cap pack --format raw --shards 1 "$tree/a" capstan:/packed)
[ "$(modes /packed)" = "488 .
416 ./index
416 ./shard-000000" ] || fail "modes: pack: $(modes /packed)"
echo "ok: modes"

# --- what is refused ----------------------------------------------------------
refuses 2 "neither side" cp "$tree/a/big" "$work/x"
refuses 2 "of one side" cp "$tree/a/big" capstan:/t/a/big capstan:/within
refuses 1 "is a directory; -r" cp "$tree" capstan:/x
refuses 1 "is not a directory" cp capstan:/t/a/big capstan:/t/a/none \
    capstan:/nodir
refuses 1 "is the file that was" cp capstan:/t/a/big capstan:/t/a/../a/big
refuses 1 "is the file that was" cp capstan:/t/link capstan:/t/a/big
cap cp capstan:/t/a/big - | cmp - "$tree/a/big" || fail "a file was emptied"
refuses 1 "cannot be copied into itself" cp -r capstan:/t capstan:/t/a/b
ln -s /within "$work/way"
cap cp -r "$work/way" capstan:/t/locked/../a
refuses 1 "way: cannot be copied into itself" cp -rL capstan:/t/a capstan:/within/again
# The rest is copied all the same.
refuses 1 "No such file" cp capstan:/none capstan:/t/a/big capstan:/within
cap stat /within/big >"$work/said"
refuses 1 "No space left" cp capstan:/t/a/big /dev/full

# An empty operand is no path, and least of all the root.
cap mkdir /blank
echo precious | cap put - /f
echo other | cap put - /blank/f
echo local >"$work/f"
cap find / --json >"$work/before"
for command in 'mv /blank/f @' 'mv @ /blank' 'chmod -R o-x /f @' 'chown -R 7 @' 'put f @' \
    'put -r @ /blank' 'get -r @ got' 'get /f @' 'cp -r @ capstan:/blank' 'cp capstan:/f @' \
    'ls @' 'stat @' 'du @' 'find @ -name f' 'mkdir -p @' 'rm -r @' 'clone @ /v' 'clone /blank @' \
    'seal -r @' 'unseal -r @' 'sync @ capstan:/blank' 'sync capstan:/blank @' 'import twice @' \
    'index @' 'pack twice @' 'ec encode @' 'tier pin @' 'backup @' 'undelete @' 'mount @'; do
    set --
    for word in $command; do set -- "$@" "${word#@}"; done
    (cd "$work" && refuses 1 'a path is empty: No such file or directory' "$@")
done
cap find / --json | diff "$work/before" - || fail "an empty operand has changed something"
[ -z "$(cap find /blank -name '')" ] || fail "an empty pattern matches"
rm -f '' "$work/f"
cap rm -rf '' /f /blank
refuses 1 "No such file" stat /f
echo "ok: refusals"

# --- find ---------------------------------------------------------------------
# same EXPRESSION...: the same names as find(1).
same() {
    (cd "$work/found" && find t "$@") | sort >"$work/oracle"
    cap find /t "$@" | sed 's,^/,,' | sort >"$work/said"
    diff "$work/oracle" "$work/said" || fail "find $*"
    [ -s "$work/oracle" ] || fail "find $* finds nothing"
}
cap rm -r /t
cap cp -rp "$tree" capstan:/t
mkdir "$work/found"
cp -a "$tree" "$work/found/t"
same -name '*'
same -name 'f1*' -type f
same -iname 'F2*'
same ! -type f
same -type l -o -type p
same -path '*/b/*' -name 'f*' ! -name '*1*' -size 4c
same ! -type d -size +1M
same ! -type d -size -2
same '(' -name big -o -name none ')' -size 0
same -mtime +1000
same -mmin -100
same -maxdepth 1
same -mindepth 2 -maxdepth 3 -type d
same -links 1 -name big
same -type f -a -size +0 -a -not -name 'f*'
cap find /t -name '*quotes*' -print0 | tr '\0' '\n' >"$work/said"
[ "$(cat "$work/said")" = "/t/with 'quotes' and a *" ] || fail "-print0"
cap find /t --json -name big | python3 -c '
import json, sys
(found,) = json.load(sys.stdin)
assert found["path"] == "/t/a/big" and found["size"] == 9000001, found
assert found["type"] == "file" and found["mode"] == "0644", found' ||
    fail "find --json"
refuses 2 "no such test" find /t -frob
refuses 2 "an argument is missing" find /t -name
refuses 2 "is no argument" find /t -size 1x
refuses 2 "')' is missing" find /t '(' -name x
refuses 2 "a test is missing" find /t -name x -o
refuses 2 "has no '('" find /t -name x ')'
refuses 1 "No such file" find /none
refuses 0 "-name" find --help
echo "ok: find"

# --- du -----------------------------------------------------------------------
# Sizes of files alone: what directories and links take is each system's own.
[ "$(cap du -s /t | cut -f 1)" = "$(find "$tree" -printf '%i %y %s\n' | sort -u |
    awk '$2 != "d" { sum += $3 } END { print sum }')" ] || fail "du -s"
[ "$(cap du -a /t | grep -c /f)" -ge 300 ] || fail "du -a"
[ "$(cap du /t | tail -n 1 | cut -f 2)" = /t ] || fail "the sum is last"
[ "$(cap du -d 1 /t | wc -l)" = 4 ] || fail "du -d 1"
cap du -sh /t/a | grep -q "12.6 MiB" || fail "du -h: $(cap du -sh /t/a)"
cap du -c /t/a /t/locked | tail -n 1 | grep -q total || fail "du -c"
cap du --json -s /t/a | python3 -c '
import json, sys
(found,) = json.load(sys.stdin)
assert found["path"] == "/t/a" and found["files"] == 303, found' ||
    fail "du --json"
refuses 0 "human-readable" du --help
refuses 1 "No such file" du /none
echo "ok: du"

# --- rm -----------------------------------------------------------------------
# removes ARG...: the same status, words of -v and remaining tree as rm(1).
removes() {
    rc=0 wanted=0
    (cd "$work/found" && rm "$@" </dev/null) >"$work/oracle" 2>/dev/null ||
        wanted=$?
    for arg; do
        shift
        case $arg in
        -*) set -- "$@" "$arg" ;;
        *) set -- "$@" "/$arg" ;;
        esac
    done
    timeout 120 "$capstan" rm "$@" >"$work/said" 2>"$work/err" || rc=$?
    [ "$rc" = "$wanted" ] || fail "rm $* ended with $rc, not $wanted"
    [ "$rc" = 0 ] || [ -s "$work/err" ] || fail "rm $* does not say why"
    sort "$work/oracle" >"$work/wanted"
    sed "s,'/,'," "$work/said" | sort | diff "$work/wanted" - ||
        fail "rm $* says something else"
    (cd "$work/found" && find t 2>/dev/null) | sort >"$work/wanted"
    cap find / -path '/t*' | sed 's,^/,,' | sort | diff "$work/wanted" - ||
        fail "rm $* leaves another tree"
}

for dir in "$work/found/t" "$tree"; do
    ln -s a "$dir/to a directory"
done
cap cp -r "capstan:/t/link" "$work/x"
cap cp -r "$tree/to a directory" capstan:/t/
removes -v t/a/none t/none t/a/b/chunk
removes -f t/none t/a/big/x
removes t/none/x
removes t/a
removes t/a/ t/link
removes -r t/a/. t/a/b/..
removes -r "t/to a directory" "t/empty dir///" t/fifo/ t/fifo
removes -rf t/none t/locked
removes -rv t/a/b/c/f1 t/a/b/c t/a/b
removes -r t/none t
refuses 2 "operand missing" rm
cap rm -f
refuses 1 "the root is not removed" rm -rf / capstan: //

# What may not be removed is named, once, and stays with what it is in.
mkdir -p "$work/mine/a" "$work/mine/locked"
touch "$work/mine/a/f" "$work/mine/locked/f" "$work/mine/z"
chmod 500 "$work/mine/locked"
install -m 644 "$CAPSTAN_CLUSTER" "$work/cluster.yaml"
chmod 711 "$work"
as=
if [ "$(id -u)" = 0 ]; then
    as="setpriv --reuid 65534 --clear-groups"
    chown -R 65534 "$work/mine"
fi
if $as env CAPSTAN_CLUSTER="$work/cluster.yaml" "$capstan" ls / >"$work/said"; then
    cap cp -rp "$work/mine" capstan:/
    rc=0
    $as env CAPSTAN_CLUSTER="$work/cluster.yaml" timeout 120 \
        "$capstan" rm -rf /mine 2>"$work/err" || rc=$?
    [ "$rc" = 1 ] || fail "rm as another user: $rc"
    [ "$(grep -c . "$work/err")$(grep -c "/mine/locked/f.*denied" "$work/err")" = 11 ] ||
        fail "rm as another user: $(cat "$work/err")"
    [ "$(cap find /mine | sort | tr '\n' ' ')" = \
        "/mine /mine/locked /mine/locked/f " ] || fail "$(cap find /mine)"
else
    echo "left out: no other user may run this build"
fi

# Others take from a directory and put into it: the rest goes all the same.
mkdir "$work/many"
(cd "$work/many" && seq 2000 | xargs touch)
cap put -r "$work/many" /many
(
    while "$capstan" put "$tree/a/none" /many/new 2>/dev/null; do
        "$capstan" rm -f /many/new /many/17
    done
) &
background=$!
until timeout 120 "$capstan" rm -rf /many 2>"$work/err"; do
    grep -q "Directory not empty" "$work/err" || fail "$(cat "$work/err")"
done
wait "$background" || :
background=
refuses 1 "No such file" stat /many

# An interruption ends it soon, as the signal would; again, and all is gone.
# Long lines fill the pipe, which holds each worker within a batch of 512 files
# until the signal has arrived. The workers begin after 64 files.
many=/$(printf %0250d 0)
cap put -r "$work/many" "$many"
python3 - "$capstan" "$many" <<'END' || fail "an interrupted rm"
import fcntl, pathlib, re, signal, subprocess, sys, time
F_SETPIPE_SZ = 1031  # Python 3.9 lacks it
rm = subprocess.Popen([sys.argv[1], "rm", "-rv", "-j", "2", sys.argv[2]],
                      stdout=subprocess.PIPE,
                      preexec_fn=lambda: fcntl.fcntl(1, F_SETPIPE_SZ, 4096))
for _ in range(100):
    assert rm.stdout.readline()
rm.send_signal(signal.SIGINT)
status = pathlib.Path(f"/proc/{rm.pid}/status")
while rm.poll() is None and not re.search(r"ShdPnd:\s0+\n", status.read_text()):
    time.sleep(0.01)
rm.stdout.read()
assert rm.wait() == -signal.SIGINT, rm.returncode
END
[ "$(cap find "$many" | wc -l)" -gt 1 ] || fail "an interrupted rm has left no file"
cap rm -r -j 3 "$many"
refuses 1 "No such file" stat "$many"
echo "ok: rm"
