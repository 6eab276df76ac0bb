#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# The preload library: shells, python, descriptors over dup, fork and exec,
# streams, the working directory; and that what it cannot do is refused.
set -eu
. "$top_srcdir/tests/posix/lib.sh"
need bash python3
cluster_up --servers 2 --provider 'tcp;ofi_rxm' # which is a library to load

preloaded bash -c '
    set -e
    echo one >/capstan/x
    echo two >>/capstan/x
    { echo three; date >/dev/null; /bin/echo four; } >>/capstan/x
    cat /capstan/x | tr "\n" " "
    cat </capstan/x | wc -l
    mkdir /capstan/dir
    cd /capstan/dir
    pwd
    /bin/pwd
    cp ../x y
    mv y z
    ln -s z link
    cat link | wc -c
    ls | tr "\n" " "
    ls /capstan/../capstan/dir/. | wc -l
    cd /
    rm -r /capstan/dir
    ls /capstan' >"$work/out" 2>&1 || fail "bash: $(cat "$work/out")"
diff - "$work/out" <<'TEXT' || fail "bash said otherwise"
one two three four 4
/capstan/dir
/capstan/dir
19
link z 2
x
TEXT

# Who asks no server does not load the fabric, nor wait for what it brings along.
# One cat that does and one that does not.
preloaded cat /proc/self/maps >"$work/maps" && grep -q libcapstan "$work/maps" ||
    fail "not preloaded"
! grep 'fabric\.so' "$work/maps" || fail "fabric loaded in vain"
preloaded cat /capstan/x /proc/self/maps | grep -q 'fabric\.so' ||
    fail "fabric not loaded"

# An MPI's choice of providers does not hide the cluster's.
for list in mlx psm3,verbs ^tcp ^ofi_rxm verbs,TCP; do
    [ "$(FI_PROVIDER=$list preloaded head -n 1 /capstan/x)" = one ] || fail "FI_PROVIDER=$list"
done

preloaded python3 - "$work" <<'PYTHON' || fail python
import ctypes, errno, fcntl, mmap, os, shutil, subprocess, sys, tempfile, threading, time

def refused(code, call, *args):
    try:
        call(*args)
    except OSError as e:
        assert e.errno == code, (call, e)
    else:
        assert False, "%s is not refused" % call

data = os.urandom(300000)
with open("/capstan/f", "wb") as f:
    f.write(data)
assert open("/capstan/f", "rb").read() == data
assert os.stat("/capstan/f").st_size == len(data)
with open("/capstan/f", "rb") as f:
    assert mmap.mmap(f.fileno(), 0, mmap.MAP_PRIVATE, mmap.PROT_READ)[:] == data
    refused(errno.ENODEV, mmap.mmap, f.fileno(), 0, mmap.MAP_SHARED,
            mmap.PROT_READ)
    refused(errno.ENOTTY, fcntl.ioctl, f.fileno(), 0x5401, b" " * 60)
    refused(errno.ENOLCK, fcntl.lockf, f.fileno(), fcntl.LOCK_SH)
    refused(errno.ENOSYS, fcntl.flock, f.fileno(), fcntl.LOCK_SH)
    assert os.sendfile(1, f.fileno(), 0, 0) == 0
refused(errno.ENOENT, os.stat, "/capstan/none")
refused(errno.EXDEV, os.rename, "/capstan/f", "/tmp/f")
refused(errno.EXDEV, os.link, "/etc/passwd", "/capstan/p")

# a limit that does not exist is no error, here or elsewhere
for path in "/capstan/f", "/etc":
    assert os.pathconf(path, "PC_NAME_MAX") == 255
    assert os.pathconf(path, "PC_SYMLINK_MAX") == -1
    refused(errno.EINVAL, os.pathconf, path, 9999)
for path in "/capstan/none", "/etc/none":
    refused(errno.ENOENT, os.pathconf, path, "PC_NAME_MAX")

# copies of a descriptor share an offset, also with children
fd = os.open("/capstan/g", os.O_RDWR | os.O_CREAT)
two = os.dup(fd)
os.write(fd, b"abc")
os.write(two, b"def")
if os.fork() == 0:
    os.write(fd, b"child")
    os._exit(0)
os.wait()
subprocess.run(["sh", "-c", "echo exec"], stdout=fd, check=True)
os.write(two, b"end")
os.lseek(fd, 0, 0)
assert os.read(fd, 99) == b"abcdefchildexec\nend", os.pread(fd, 99, 0)
os.unlink("/capstan/g")
assert os.pread(fd, 3, 0) == b"abc"
assert open("/dev/fd/%d" % fd).read(3) == "abc"
os.close(two)
os.close(fd)

shutil.copyfile("/capstan/f", "/capstan/h")
assert open("/capstan/h", "rb").read() == data
# ... by number, as programs do that their C library is too old for
number = {"x86_64": 326, "aarch64": 285}.get(os.uname().machine)
if number:
    with open("/capstan/f") as f, open("/capstan/h2", "w") as h:
        done = ctypes.CDLL(None).syscall(
            ctypes.c_long(number), ctypes.c_long(f.fileno()), None,
            ctypes.c_long(h.fileno()), None, ctypes.c_long(len(data)),
            ctypes.c_long(0))
    assert done == len(data), done
    assert open("/capstan/h2", "rb").read() == data
with tempfile.NamedTemporaryFile(dir="/capstan") as t:
    t.write(b"x")
os.makedirs("/capstan/t/u/v")
open("/capstan/t/u/v/w", "w").write("w")
assert [x[2] for x in os.walk("/capstan/t")] == [[], [], ["w"]]
assert os.path.realpath("/capstan/t/u/../u/v") == "/capstan/t/u/v"
os.chdir("/capstan/t")
assert os.getcwd() == "/capstan/t" and os.path.exists("u/v/w")
# out again, by whatever way
os.chdir("../../usr")
assert os.getcwd() == "/usr" and os.path.exists("bin")
os.chdir("/capstan/t")
# The kernel, which is elsewhere, is not asked from where it is.
here = sys.argv[1] + "/here"
os.makedirs(here + "/etc")
os.chdir(here)
os.chdir("/capstan/t")
assert os.listdir("../../etc") == os.listdir("/etc")
assert os.path.samefile("../../etc/passwd", "/etc/passwd")
assert open("../../etc/passwd").read() == open("/etc/passwd").read()
assert os.path.realpath("../..") == "/" and os.path.isdir("../../etc/")
ours = os.open(".", os.O_RDONLY)
assert os.stat("../../etc", dir_fd=ours).st_ino == os.stat("/etc").st_ino
out = "../.." + here + "/etc/"
open(out + "a", "w").close()
os.rename(out + "a", out + "b")
os.link(out + "b", out + "c")
os.mkdir(out + "d")
fd, name = tempfile.mkstemp(dir=out)
os.unlink(name)
assert sorted(os.listdir(here + "/etc")) == ["b", "c", "d"]
# nor is a program of the same name run that lies where it is
shutil.copy("/bin/true", here + "/prog")
refused(errno.ENOENT, subprocess.run, ["./prog"])
assert subprocess.run(["../../bin/true"]).returncode == 0
os.close(ours)
root = os.open("/", os.O_RDONLY)
os.fchdir(root)
assert os.getcwd() == "/" and os.path.exists("usr/bin")
# a child of vfork must not take its parent along
refused(errno.EPERM, lambda: subprocess.run(["true"], cwd="/capstan/t"))
assert os.getcwd() == "/"
os.chdir("/capstan/t")
assert subprocess.check_output(["/bin/pwd"], cwd="/usr") == b"/usr\n"
assert os.getcwd() == "/capstan/t"
# ... nor another child of the same number, where numbers can be chosen
def pwd(**args):
    child = subprocess.Popen(["/bin/pwd"], stdout=subprocess.PIPE, **args)
    return child.pid, child.communicate()[0]
number, out = pwd(cwd="/usr")
assert out == b"/usr\n"
# (numbers do not come again within a tick, by which beginnings are told apart)
time.sleep(3 / os.sysconf("SC_CLK_TCK"))
try:
    again = 0
    for i in range(100):
        with open("/proc/sys/kernel/ns_last_pid", "w") as last:
            last.write(str(number - 1))
        again, out = pwd()
        assert out == b"/capstan/t\n", (number, again, out)
        if again == number:
            break
except (PermissionError, FileNotFoundError):
    pass
# ... nor does it change its parent's umask, but what it executes has its own
os.umask(0o027)
subprocess.run(["touch", "u/child"], umask=0o007, check=True)
open("u/parent", "w").close()
os.mkdir("u/dir")
modes = [os.stat("u/" + name).st_mode & 0o777 for name in ("child", "parent", "dir")]
assert modes == [0o660, 0o640, 0o750], [oct(mode) for mode in modes]
# a thread's stack may be small
seen = []
threading.stack_size(96 << 10)
for call in os.getcwd, lambda: os.path.exists("/usr/none"), lambda: os.listdir("u/v"):
    thread = threading.Thread(target=lambda: seen.append(call()))
    thread.start()
    thread.join()
assert seen == ["/capstan/t", False, ["w"]], seen
os.chdir("/usr")
assert os.getcwd() == "/usr" and not os.path.exists("u")
for name in "/capstan/t/u", "/capstan/t/u/child":
    fd = os.open(name, os.O_RDONLY)
    text = ctypes.create_string_buffer(4096)
    assert ctypes.CDLL(None).realpath(b"/dev/fd/%d" % fd, text)
    assert text.value.decode() == name, text.value
    assert os.path.samefile("/dev/fd/%d" % fd, name)
    os.close(fd)
shutil.rmtree("/capstan/t")
# O_TRUNC is a write, also for a descriptor to read from
os.close(os.open("/capstan/h", os.O_RDONLY | os.O_TRUNC))
assert os.stat("/capstan/h").st_size == 0
refused(errno.EISDIR, os.open, "/capstan", os.O_RDONLY | os.O_TRUNC)
fd = os.open("/capstan/h", os.O_RDONLY | os.O_TRUNC)
refused(errno.EBADF, os.write, fd, b"x")
os.close(fd)
if os.getuid() == 0:
    open("/capstan/h", "w").write("kept")
    os.chmod("/capstan/h", 0o644)
    os.seteuid(65534)
    refused(errno.EACCES, os.open, "/capstan/h", os.O_RDONLY | os.O_TRUNC)
    os.seteuid(0)
    assert open("/capstan/h").read() == "kept"
else:
    print("left out: another user, who needs root")
PYTHON

# Descriptors that are named are opened anew, as the kernel does.
echo "a local file" >"$work/local"
preloaded sh -c '
    printf "b\\na\\n" >/capstan/lines
    sort /dev/stdin </capstan/lines
    cat /dev/fd/7 7</capstan/lines
    wc -c /proc/self/fd/0 </capstan/lines
    cp /dev/stdin /capstan/copy </capstan/lines
    sh -c "echo new >/dev/stdout" >>/capstan/copy
    cat /capstan/copy
    ls /dev/fd/0/copy </capstan
    ln -s /dev/stdin "$0.link"
    cat "$0.link" </capstan/lines
    (cd /dev && sort stdin </capstan/lines)
    cat /dev/stdin <"$0"
    echo a pipe | cat /dev/stdin' "$work/local" >"$work/out" 2>&1 ||
    fail "descriptors by name: $(cat "$work/out")"
diff - "$work/out" <<'TEXT' || fail "other descriptors by name"
a
b
b
a
4 /proc/self/fd/0
new
/dev/fd/0/copy
b
a
a
b
a local file
a pipe
TEXT

allocates /capstan/room preloaded
preloaded mkdir /capstan/old
keeps_old_times /capstan/old preloaded

# No name is no place, whatever lies behind the prefix.
mkdir -p "$work/behind/d"
CAPSTAN_PREFIX=$work/behind preloaded python3 - "$work/behind/d" <<'PYTHON' ||
import os, sys
os.mkdir(sys.argv[1])
os.chdir(sys.argv[1])
try:
    os.chdir("")
    sys.exit("chdir to no name")
except FileNotFoundError:
    pass
assert os.getcwd() == sys.argv[1]
open("here", "w").close()
assert os.listdir(sys.argv[1]) == ["here"]
os.unlink("here")
os.rmdir(sys.argv[1])
PYTHON
    fail "no name"
[ -d "$work/behind/d" ] || fail "the local directory is gone"

# Another prefix; the local directory is then what it is.
CAPSTAN_PREFIX=/data/set preloaded sh -c 'cat /data/set/x' >"$work/out" ||
    fail "CAPSTAN_PREFIX"
grep -q four "$work/out" || fail "CAPSTAN_PREFIX: $(cat "$work/out")"
CAPSTAN_CLUSTER=/none preloaded cat /capstan/x >"$work/out" 2>&1 &&
    fail "no cluster, and yet it reads"
grep -q "/none" "$work/out" || fail "the cause is not said: $(cat "$work/out")"
# --- paths into the cluster and out of it --------------------------------------
# By links on either side, "..", and descriptors of directories above the prefix;
# and directories that another program renames.
preloaded python3 - "$work/outside" <<'PYTHON' || fail "paths into the cluster and out of it"
import errno, os, subprocess, sys
outside = sys.argv[1]

def read(path, **more):
    with open(os.open(path, os.O_RDONLY, **more)) as file:
        return file.read()

def refused(code, call, *args):
    try:
        call(*args)
    except OSError as e:
        assert e.errno == code, (call, args, e)
    else:
        assert False, "%s %s is not refused" % (call, args)

os.makedirs(outside + "/sub")
os.makedirs("/capstan/p/deep/er")
for place in outside, "/capstan/p":
    with open(place + "/which", "w") as file:
        file.write(place)
os.symlink("/capstan/p/deep", outside + "/in")
os.symlink(outside + "/sub", "/capstan/p/out")
assert read(outside + "/in/../which") == "/capstan/p"
assert read("/capstan/p/out/../which") == outside
assert read(outside + "/in/../out/../in/../which") == "/capstan/p"
top = os.open("/", os.O_RDONLY)
assert read("capstan/p/deep/../which", dir_fd=top) == "/capstan/p"
assert read("../../.." + outside + "/which",
            dir_fd=os.open("/capstan/p/deep", os.O_RDONLY)) == outside
# what makes, changes and removes names goes there too
open(outside + "/in/new", "w").close()
os.mkdir("/capstan/p/out/made")
os.rename(outside + "/in/new", "/capstan/p/deep/newer")
os.link(outside + "/in/newer", "/capstan/p/deep/er/linked")
os.chmod(outside + "/in/newer", 0o640)
assert os.stat("/capstan/p/deep/er/linked").st_mode & 0o777 == 0o640
refused(errno.EXDEV, os.rename, outside + "/in/newer", outside + "/newer")
os.unlink(outside + "/in/newer")
assert os.listdir(outside + "/in") == ["er"] and os.listdir(outside + "/sub") == ["made"]
assert os.path.realpath(outside + "/in/er/..") == "/capstan/p/deep"
os.chdir(outside + "/in")
assert os.getcwd() == "/capstan/p/deep"
os.chdir("../out")
assert os.getcwd() == os.path.realpath(outside) + "/sub"
# no end, and too long
os.symlink("/capstan/p/loop", outside + "/loop")
os.symlink(outside + "/loop", "/capstan/p/loop")
refused(errno.ELOOP, os.stat, outside + "/loop")
refused(errno.ELOOP, os.stat, "/capstan/p/loop")
refused(errno.ELOOP, os.open, "/capstan/p/out", os.O_RDONLY | os.O_NOFOLLOW)
refused(errno.ENAMETOOLONG, os.stat, "/capstan/" + "n" * 256)
refused(errno.ENAMETOOLONG, os.stat, "/capstan/" + "./" * 2048)
# another program renames what is open and where we are
fd = os.open("/capstan/p/deep", os.O_RDONLY)
os.chdir("/capstan/p/deep/er")
subprocess.run(["mv", "/capstan/p/deep", "/capstan/moved"], check=True)
assert os.getcwd() == "/capstan/moved/er"
open("../beside", "w").close()
assert sorted(os.listdir(fd)) == ["beside", "er"]
assert os.path.exists("/capstan/moved/beside")
os.fchdir(fd)
assert os.getcwd() == "/capstan/moved"
assert subprocess.check_output(["/bin/pwd"]) == b"/capstan/moved\n"
os.rename("/capstan/moved", "/capstan/again")
assert os.getcwd() == "/capstan/again" and os.path.exists("er/linked")
os.chdir("..")
assert os.getcwd() == "/capstan"
os.mkdir("gone")
os.chdir("gone")
os.rmdir("/capstan/gone")
refused(errno.ENOENT, os.getcwd)
refused(errno.ENOENT, os.stat, "x")
PYTHON

# --- closing waits for the device, or not -------------------------------------
write_files() {
    before=$(counter requests)
    export CAPSTAN_LAZY="$1"
    preloaded python3 -c '
for i in range(60):
    with open("/capstan/lazy'"$1"'.%d" % i, "wb", buffering=0) as f:
        f.write(b"bytes" * 50)  # a single write would bring the sync along
        f.write(b"bytes" * 50)' || fail "lazy $1"
    echo $(($(counter requests) - before))
}
waits=$(write_files 0)
lazy=$(write_files 1)
[ "$lazy" -le $((waits - 60)) ] ||
    fail "closing lazily costs $lazy requests, else $waits"
[ "$(preloaded cat /capstan/lazy1.59 | wc -c)" = 500 ] || fail "lazily written"

preloaded python3 -c '
import ctypes, errno, os, resource, subprocess
os.chdir("/capstan")
try:
    subprocess.run(["/bin/true"], env={"V%d" % i: "" for i in range(5000)})
    raise AssertionError("variables were dropped")
except OSError as error:
    assert error.errno == errno.E2BIG, error
resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
libc = ctypes.CDLL(None)
libc.fopen.restype = ctypes.c_void_p
for _ in range(1100):
    assert libc.fileno(ctypes.c_void_p(libc.fopen(b"/capstan/x", b"r"))) >= 0' ||
    fail "many variables, many streams"

echo "ok: preload"
