#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# After `capstan env`, programs without MPI use capstan: names as local ones: scheme.py, C++
# and Fortran. Without the preload library, Python refuses them.
# shellcheck disable=SC2154 # the libraries set work and capstan
set -eu
. "$top_srcdir/tests/posix/lib.sh"
. "$top_srcdir/tests/loader/lib.sh"

find_python numpy || skip "$python_lacks"
cluster_up --servers 1
mkdir "$work/empty"
cd "$work/empty"
$CC -shared -fPIC -x c - -o ../vfork.so <<'END'
#include <sys/wait.h>
#include <unistd.h>
int close_in_child(int fd)
{
    int status;

    if (vfork() == 0)
        _exit(close(fd));
    return wait(&status) < 0 || status != 0;
}
END
"$python" "$top_srcdir/tests/preload/scheme.py" "$work/vfork.so" || fail "scheme.py"

if command -v c++ >/dev/null; then
    c++ -std=c++17 -x c++ - -o ../cxx <<'END'
#include <filesystem>
#include <fstream>
#include <iostream>
namespace fs = std::filesystem;
int main()
{
    fs::create_directories("capstan:/cxx/fields");
    std::ofstream("capstan:/cxx/fields/u") << "text";
    fs::copy("capstan:/cxx/fields", fs::absolute("capstan:/cxx/copy"));
    fs::remove_all("capstan:/cxx/fields");
    for (auto &entry : fs::recursive_directory_iterator("capstan:/cxx"))
        if (entry.is_regular_file())
            std::cout << entry.path().string() << " " << std::ifstream(entry.path()).rdbuf();
}
END
    sh -c '../cxx >capstan:/said' || fail "C++"
    [ "$("$capstan" get /said -)" = "capstan:/cxx/copy/u text" ] || fail "C++ says otherwise"
else
    echo "left out: C++ (Debian: g++)"
fi

if command -v gfortran >/dev/null; then
    gfortran -ffree-form -x f95 - -o ../fortran <<'END'
logical :: exists
inquire(file='capstan:/rows', exist=exists)
open(10, file='capstan:/rows', position='append')
write(10, '(L1)') exists
end
END
    ../fortran && ../fortran && [ "$("$capstan" get /rows - | xargs)" = "F T" ] || fail "Fortran"
else
    echo "left out: Fortran (Debian: gfortran)"
fi

env -u LD_PRELOAD "$python" - <<'END' || fail "Python without the library"
import glob, os, pathlib
import capstan
for root in "capstan:", "capstan://", os.getcwd() + "/capstan:":
    for call in (os.path.exists, os.path.isdir, os.path.lexists, os.listdir, os.makedirs, open,
                 lambda path: os.access(path, os.R_OK), lambda path: list(os.walk(path)),
                 lambda path: glob.glob(path + "/*"), lambda path: glob.glob(path + "*"),
                 lambda path: list(pathlib.Path(path).glob("*")),
                 lambda path: pathlib.Path(path).read_bytes()):
        try:
            raise AssertionError(f"{root}: {call} answers {call(root + '/run')}")
        except (RuntimeError, ValueError) as error:
            assert "capstan env" in str(error), error
capstan.save_checkpoint("capstan:///run/saved", {}, meta=7)  # the package's own calls go on
assert capstan.load_checkpoint("capstan:/run/saved")[1] == 7
assert not os.path.exists("none") and not os.access("none", os.R_OK) and os.listdir(".") == []
END
