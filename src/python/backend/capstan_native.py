# SPDX-License-Identifier: BSD-3-Clause
"""Builds the C for a wheel, and lays it out in the package as below a prefix.

CAPSTAN_CONFIGURE has further options for configure. CAPSTAN_BUILD_TREE, which `make wheel`
sets, names a tree that is built already.
"""
from __future__ import annotations

import os
import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

SDIST_SOURCES = "source"
PROJECT = Path(__file__).resolve().parents[1]
TOP = PROJECT / SDIST_SOURCES if (PROJECT / "PKG-INFO").exists() else PROJECT.parents[1]

# Patterns below a build tree's src, and their directories in the package. A part that was
# not built is left out. So is Open MPI's component, which fits only one build of it.
WITHOUT_MPI = {
    "tools/.libs/capstan": "bin",
    "view/capstan-enter": "lib/capstan",
    "view/.libs/libcapstan_view.so": "lib/capstan",
    "server/capstan-server": "sbin",
    "posix/.libs/capstan-fuse": "sbin",
    "posix/.libs/libcapstan_posix.so": "lib",
    "mpiio/.libs/libcapstan_names.so": "lib",
    "client/.libs/libcapstan.so.0": "lib",
    "loader/.libs/libcapstan_samples.so.0": "lib",
}
WITH_MPI = {
    "mpiio/.libs/libcapstan_mpi.so.0": "lib",
    "mpiio/.libs/libcapstan_mpi_*.so": "lib",
    "loader/.libs/libcapstan_loader*.so.0": "lib",
    "loader/.libs/libcapstan_loader_hdf5.so": "lib",
}


def version() -> str:
    return re.findall(r"AC_INIT\(\[capstan\], \[(.*?)\]", (TOP / "configure.ac").read_text())[0]


def run(*command: str | Path, cwd: Path | None = None) -> None:
    """Run a tool. If it fails, its message stays the last thing that pip shows."""
    try:
        subprocess.run(command, cwd=cwd, check=True)
    except OSError as error:
        sys.exit(f"capstan: {command[0]}: {error.strerror}")
    except subprocess.CalledProcessError:
        sys.exit(f"capstan: failed: {shlex.join(map(str, command))}")


def copy_sources(to: Path) -> None:
    if (TOP / "config.status").exists():
        sys.exit(f"capstan: {TOP} is configured in place: run `make wheel` there")
    generated = shutil.ignore_patterns("aux", "config.h.in", "l*.m4", "*~", "__pycache__", "dist")
    for name in "adio", "benchmarks", "doc", "include", "src", "tests":
        shutil.copytree(TOP / name, to / name, ignore=generated)
    for name in "COPYING", "Makefile.am", "README", "autogen.sh", "configure.ac":
        shutil.copy(TOP / name, to)


def usual_options() -> list[str]:
    """Build for each MPI on PATH or beside this Python, and for libfabric if it is there."""
    path = [*os.get_exec_path(), os.path.dirname(sys.executable)]
    wrappers = (shutil.which(name, path=os.path.realpath(directory))
                for name in ("mpicc.openmpi", "mpicc.mpich", "mpicc") for directory in path)
    usable = [wrapper for wrapper in dict.fromkeys(wrappers) if wrapper and has_header(wrapper)]
    if "MPICC" in os.environ:
        usable.insert(0, os.environ["MPICC"])
    options = [f"MPICC={usable[0]}" if usable else "--without-mpi",
               *(f"--with-mpi={wrapper}" for wrapper in usable[1:])]
    if subprocess.call(["pkg-config", "--exists", "libfabric >= 1.17"]) != 0:
        options.append("--without-fabric")
    return options


def has_header(wrapper: str) -> bool:
    """Debian installs an MPI's wrapper with its launcher, also without the headers."""
    return subprocess.run([wrapper, "-E", "-x", "c", "-include", "mpi.h", os.devnull],
                          capture_output=True).returncode == 0


def build(scratch: Path) -> Path:
    """Return a tree that is built. The sources are copied, so a checkout stays as it is."""
    if given := os.environ.get("CAPSTAN_BUILD_TREE"):
        return Path(given)
    copy_sources(scratch)
    tree = scratch / "build"
    tree.mkdir()
    run("sh", "autogen.sh", cwd=scratch)
    options = [*usual_options(), *shlex.split(os.environ.get("CAPSTAN_CONFIGURE", ""))]
    print("capstan: configure", shlex.join(options), flush=True)
    run("../configure", "--quiet", "--enable-hardening", "--with-ompi-headers=no", *options,
        cwd=tree)
    run("make", "-s", f"-j{len(os.sched_getaffinity(0))}", "noinst_PROGRAMS=", cwd=tree)
    return tree


def add_other_mpich(lib: Path) -> None:
    """Debian's libmpich.so.12 is libmpi.so.12, with the same ABI, everywhere else."""
    for built, other in ("mpich", "mpi"), ("mpi", "mpich"):
        if (lib / f"libcapstan_mpi_{other}12.so").exists():
            continue
        for file in list(lib.glob("*.so*")):
            needed = subprocess.check_output(["patchelf", "--print-needed", file], text=True)
            if f"lib{built}.so.12" in needed.split() and "hdf5" not in file.name:
                name = re.sub(rf"(_{built}12)?\.so", f"_{other}12.so", file.name)
                shutil.copy(file, lib / name)
                run("patchelf", "--set-soname", name, lib / name)
                run("patchelf", "--replace-needed", f"lib{built}.so.12", f"lib{other}.so.12",
                    lib / name)


def take(tree: Path, patterns: dict[str, str], package: Path) -> list[Path]:
    """Copy built files. Their old run paths stay until auditwheel has followed them."""
    copies = []
    for pattern, directory in patterns.items():
        for file in tree.glob("src/" + pattern):
            copy = package / directory / file.name
            copy.parent.mkdir(parents=True, exist_ok=True)
            run("strip", "--strip-debug", "-o", copy, file)
            old = subprocess.check_output(["patchelf", "--print-rpath", copy], text=True)
            kept = [path for path in old.strip().split(":") if path.startswith("/")]
            run("patchelf", "--force-rpath", "--set-rpath", ":".join(["$ORIGIN/../lib", *kept]),
                copy)
            copies.append(copy)
    return copies


def stage(tree: Path, to: Path) -> None:
    """Fill a directory with all that the wheel has beside Python's modules."""
    package = to / "capstan"
    licenses = to / f"capstan-{version()}.dist-info/licenses"
    share = to / f"capstan-{version()}.data/data/share"
    files = take(tree, WITHOUT_MPI, package)
    if package / "bin/capstan" not in files:
        sys.exit(f"capstan: {tree} has no build with shared libraries")
    take(tree, WITH_MPI, package)
    add_other_mpich(package / "lib")
    # The compiler's own libraries are the host's, by the manylinux standard.
    run("env", "NOT_SHIPPED=^lib(gcc_s|stdc[+][+])[.]", "bash", TOP / "src/build/copy-licenses",
        licenses, *files)
    shutil.copy(TOP / "COPYING", licenses)
    shutil.copytree(TOP / "doc/examples", share / "doc" / "capstan/examples")
    for page in TOP.glob("doc/man/*.[1578]"):
        section = share / "man" / f"man{page.suffix[1:]}"
        section.mkdir(parents=True, exist_ok=True)
        shutil.copy(page, section)
