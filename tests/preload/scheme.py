# SPDX-License-Identifier: BSD-3-Clause
"""POSIX calls on capstan: names, under the library of `capstan env`, in an empty directory."""
import ctypes
import errno
import glob
import os
import pathlib
import shutil
import subprocess
import sys
from collections.abc import Callable
from typing import Any

LIBC = ctypes.CDLL(None, use_errno=True)
HERE = os.getcwd()
GLOB_ABORTED, GLOB_NOMATCH = 2, 3


def shell(line: str) -> str:
    return subprocess.check_output(line, shell=True, text=True).strip()


def refused(code: int, call: Callable[..., Any], *arguments: Any) -> None:
    try:
        call(*arguments)
    except OSError as error:
        assert error.errno == code, error
    else:
        raise AssertionError(f"{call}{arguments} is not refused")


def c_glob(pattern: str) -> list[str] | int:
    found = (ctypes.c_size_t * 16)()
    if rc := LIBC.glob(pattern.encode(), 0, None, found):
        return rc
    paths = ctypes.cast(found[1], ctypes.POINTER(ctypes.c_char_p))
    return [paths[i].decode() for i in range(found[0])]


def is_loaded() -> bool:
    return "libcapstan.so" in pathlib.Path("/proc/self/maps").read_text()


def test_the_library_is_idle_at_first() -> None:
    pathlib.Path("local").write_text(shell("echo text"))
    assert c_glob("loc*") == ["local"] and not os.path.exists("capstan:") and not is_loaded()
    assert len(os.listdir("/proc/self/task")) == 1
    os.remove("local")


def test_all_spellings_are_one_file() -> None:
    os.makedirs("capstan:///run/a")
    shell("mkdir -p capstan:/run/b capstan:///new/c && echo text >capstan:/run/a/step-1")
    name = "capstan:/run/a/step-1"
    for path in (name, "capstan:///run/a/step-1", "/capstan:/run/a/step-1", f"./{name}",
                 "capstan:run/a/step-1", shell("cd -P capstan:run && /bin/pwd") + "/a/step-1",
                 os.path.abspath(name), os.path.realpath(name), shell(f"realpath {name}")):
        assert pathlib.Path(path).read_text() == "text\n", path
    assert glob.glob("capstan:/*/a/step-*") == c_glob("capstan:/*/a/step-*") == [name]
    assert shell("echo capstan:/*/a/step-*") == name and c_glob("capstan:/none*") == GLOB_NOMATCH
    assert list(pathlib.Path("capstan:///run").rglob("step-*")) == [pathlib.Path(name)]
    assert shell("cd capstan:/run && cat a/step-1") == "text"
    shutil.copytree("capstan:/run", "capstan:/copy")
    shell("diff -r capstan:/run capstan:/copy && rm -r capstan:/copy capstan:/new")
    assert os.listdir("capstan:/") == ["run"] and os.listdir(".") == []


def test_walks_that_cannot_see_the_cluster_fail() -> None:
    visit = ctypes.CFUNCTYPE(ctypes.c_int)(lambda: 0)
    assert LIBC.nftw(b".", visit, 9, 0) == 0
    assert (LIBC.nftw(b"capstan:/run", visit, 9, 0), ctypes.get_errno()) == (-1, errno.EOPNOTSUPP)
    assert LIBC.fts_open((ctypes.c_char_p * 2)(b"capstan:/run"), 0x10, None) == 0


def test_removing_a_stray_directory_spares_the_cluster() -> None:
    shell("rm -rf capstan: ./capstan: $PWD/capstan: && ! test -e /capstan:")
    for line in "rm -r capstan:", "rm -r ./capstan:/", "find . -mindepth 1 -delete":
        shell("env -u LD_PRELOAD mkdir -p capstan:/run/a && "
              "env -u LD_PRELOAD touch capstan:/run/a/step-1")
        refused(errno.ENOTUNIQ, os.listdir, "capstan:/")
        refused(errno.ENOTUNIQ, os.chdir, "capstan:")
        assert pathlib.Path("capstan:/run/a/step-1").read_text() == "text\n"
        shell(line)
        assert os.listdir(".") == [] and os.path.exists("capstan:/run/a/step-1"), line


def test_a_local_name_with_the_same_letters_stays() -> None:
    pathlib.Path(HERE, "capstan:run").write_text("mine")
    assert shell("cat capstan:run && rm capstan:run") == "mine" and os.path.isdir("capstan:run")


def test_only_the_other_name_serves_the_prefix() -> None:
    assert shell(f"export CAPSTAN_PREFIX={HERE}/prefix; mkdir $CAPSTAN_PREFIX; ls $CAPSTAN_PREFIX; "
                 "LD_PRELOAD=$LD_PRELOAD:libcapstan_posix.so ls $CAPSTAN_PREFIX/run/a "
                 "capstan:/run/a | grep -c step-1; rm -r $CAPSTAN_PREFIX") == "2"
    assert shell("cd capstan:/ && ls \"$(/bin/pwd)\" && cd run/a && cd ../.. && ls") == "run\nrun"


def test_nothing_acts_on_the_directory_that_was_left() -> None:
    os.makedirs("start/below")
    precious = pathlib.Path(HERE, "start/thesis.tmp")
    precious.touch()
    os.chdir("start/below")
    os.chdir("capstan:/run")
    pathlib.Path("scrap.tmp").touch()
    assert os.system("rm *.tmp") == 0 and sorted(os.listdir(".")) == ["a", "b"]
    assert c_glob("*/step-1") == ["a/step-1"] and os.popen("cat a/step-1").read() == "text\n"
    for line in "touch new", "rm ../thesis.tmp", "ls", "ls ..":
        assert subprocess.run(["env", "-i", *line.split()]).returncode != 0, line
    # A program without the library changes the directory, and keeps our variable.
    assert shell(f"env -u LD_PRELOAD env -C {HERE} LD_PRELOAD=$LD_PRELOAD /bin/pwd") == HERE
    os.chdir(HERE)
    assert precious.exists() and os.listdir("start/below") == []
    shutil.rmtree("start")


def test_a_child_of_vfork_closes_only_its_own_descriptor() -> None:
    with open("capstan:/run/a/step-1") as file:
        assert ctypes.CDLL(sys.argv[1]).close_in_child(file.fileno()) == 0
        assert file.read() == "text\n"


def test_no_cluster_denies_no_file() -> None:
    subprocess.run([sys.executable, __file__, "no-cluster"], check=True,
                   env={**os.environ, "CAPSTAN_CLUSTER": "/none.yaml"})


if sys.argv[1] == "no-cluster":
    refused(errno.EIO, os.stat, "capstan:/run")
    assert c_glob("capstan:/run/*") == GLOB_ABORTED
else:
    for test_name, test in list(globals().items()):
        if test_name.startswith("test_"):
            test()
            print("ok:", test_name)
