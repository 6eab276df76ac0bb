# SPDX-License-Identifier: BSD-3-Clause
"""Benchmarks that are other names for calls of the rest: aliases.py NAME [OPTION...]

Each function turns the options of its name into commands. --json gets what the command writes, or
a list of that if there are several commands.
"""
import argparse
import json
import os
import pathlib
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
from typing import Iterator

HERE = pathlib.Path(__file__).resolve().parent.parent
Args = argparse.Namespace
Commands = Iterator[list[object]]


def given(args: Args, *names: str) -> list[str]:
    """Those of the options that the caller has set."""
    return [f"--{name}" if value is True else f"--{name}={value}"
            for name in names if (value := getattr(args, name))]


def program(name: str) -> str:
    if found := shutil.which(os.environ.get(name.upper()) or name):
        return found
    print(f"there is no {name} on PATH or in ${name.upper()}; see doc/ior.md", file=sys.stderr)
    sys.exit(77)


def collective(args: Args) -> Commands:
    """`kernels` on local files, by Capstan's engine beside ROMIO and OMPIO."""
    engines = (args.engines or f"capstan-posix,{'library' if args.library else 'ompio,romio'}")
    others = {"romio": "romio321", "ompio": "ompio"}
    os.environ.update(ENGINES=" ".join(others[name] for name in others if name in engines),
                      WORST="inf", LOCAL="inf")
    yield ["kernels", "--ranks", args.ranks or 4, "--mib", args.mib or (8 if args.quick else 32),
           *given(args, "turns"),
           *dict.fromkeys("local" if name in others else name.removeprefix("capstan-")
                          for name in engines.split(","))]


def names(args: Args) -> Commands:
    """`io500` with only the phases of mdtest, by that program or by names_load."""
    load = program("mdtest") if args.load == "mdtest" else args.build / "benchmarks/names_load"
    faces = (args.faces or "mount,preload,cached,gluster,gluster-cached,local").split(",")
    lacking = ["ganesha", *([] if shutil.which("glusterd") else ["gluster", "gluster-cached"])]
    for face in set(faces) & set(lacking):
        print(f"names: without {face}", file=sys.stderr)
    os.environ.update(GLUSTER_GROUPS="", PAUSE=args.pause or "0", DISK=args.dir or "",
                      CAPSTAN_LAZY=str(int(args.lazy)), MOUNT="--lazy" * args.lazy)
    for ranks in (args.ranks or "1,2,4").split(",")[-args.quick:]:
        yield ["io500", "--ranks", ranks, "--turns", args.turns or (1 if args.quick else 3),
               "--files", args.files or (200 if args.quick else 1000), load,
               *(face.replace("mount", "capstan") for face in faces if face not in lacking)]


def mdtest(args: Args) -> Commands:
    """`io500` with mdtest as its program."""
    args.load = args.load or "mdtest"
    return names(args)


def ior(args: Args) -> Commands:
    """`peers` with IOR: three sizes, independent, collective and with a file for each rank."""
    program("ior")
    args.path = args.path or ("capstan:" if os.environ.get("CAPSTAN_CLUSTER") else None)
    rows = [size + way for size in ("small", "hard", "large")
            for way in ("", "-collective", "-files")]
    for ranks in (args.ranks or "1 2 4").split():
        yield ["peers", "--load=ior", "--faces=automatic", "--rows", ",".join(rows), "--repeats=1",
               "--ranks", ranks, "--servers", args.servers or 2, "--targets", args.targets or 2,
               *given(args, "quick", "turns", "provider", "path")]


def limits(args: Args) -> Commands:
    """`capstan check --fabric` for what a provider reaches, and `peers` for MPI-IO over it."""
    for provider in args.provider or ["capstan-tcp", "tcp;ofi_rxm"]:
        yield ["capstan", "check", "--fabric", "--provider", provider]
        yield ["peers", "--faces=automatic,TCP", "--rows=large,random", "--provider", provider,
               *given(args, "quick", "turns", "ranks")]


def figures(args: Args) -> Commands:
    """`demo`, `capstan check --fabric`, and `ior` if IOR is there. --json names a directory."""
    yield ["demo", "--stock", *(["--limit", 20000000] if args.quick else [])]
    yield ["capstan", "check", "--fabric", "--provider", "capstan-tcp"]
    if shutil.which(os.environ.get("IOR") or "ior"):
        yield ["ior", *given(args, "quick")]


def training(args: Args) -> Commands:
    """`mlperf` if dlio_benchmark is on PATH, else `sample_rate` with its workloads' samples."""
    shapes = {"unet3d": (146600628, 7), "resnet50": (114660, 400), "cosmoflow": (2828486, 1)}
    if args.workload:
        if args.workload not in shapes:
            raise ValueError(f"no workload is called '{args.workload}'")
        shapes = {args.workload: shapes[args.workload]}
    if shutil.which("dlio_benchmark"):
        os.environ["WORKLOADS"] = " ".join(shapes)
        yield ["mlperf", *given(args, "mbit"), "dlio_benchmark", "plug-ins", "capstan", "local"]
        return
    scale = max(1, int(args.scale or (64 if args.quick else 16)))
    yield ["sample_rate", "--ways=c,python", *given(args, "quick", "ranks"),
           *(f"{size // scale}x{batch}" for size, batch in shapes.values())]


def trees(args: Args) -> Commands:
    """`ingest` with its loads `many` and `kinds`."""
    yield ["ingest", "--loads", ",".join(args.parts or ["many", "kinds"]), "--files=20000",
           "--mib=256", "--dir", tempfile.gettempdir(),
           *given(args, "beside", "turns", "files", "mib", "copies", "rest"),
           *(["--turns=1", "--files=200", "--mib=2", "--rest=0"] if args.quick else [])]


# The options that each name passes on, and those that have no effect.
NAMES = ("faces/systems load ranks files turns pause lazy dir", "servers")
ALIASES = {collective: ("ranks mib turns/repetitions engines library",
                        "chart iterations rows dir nice"),
           names: NAMES, mdtest: NAMES, figures: ("", ""),
           ior: ("turns/repeat ranks servers targets provider path", ""),
           limits: ("provider turns ranks", "chart seconds"),
           training: ("ranks mbit scale workload", "hosts shards svg"),
           trees: ("beside turns files mib copies rest", "")}


def run(words: list[object], build: list[object], file: pathlib.Path) -> None:
    print(f"\n$ {shlex.join(map(str, words))}", flush=True)
    if words[0] == "capstan":
        start: list[object] = [f"{build[1] if build else HERE.parent / 'build'}/src/tools/capstan"]
    else:
        start = [HERE / str(words[0]), *build, "--json", file]
    with subprocess.Popen([str(word) for word in start + words[1:]]) as child:
        for number in signal.SIGINT, signal.SIGTERM:
            signal.signal(number, lambda number, _: child.send_signal(number))
    if child.returncode != 0:
        sys.exit(child.returncode)


def main(name: str, *words: str) -> None:
    alias = next(alias for alias in ALIASES if alias.__name__ == name)
    parser = argparse.ArgumentParser(prog=name, description=f"Runs {alias.__doc__}")
    passed, ignored = map(str.split, ALIASES[alias])
    for option in ["build", "json", "quick", *passed, *ignored]:
        action = ("store_true" if option in ("quick", "lazy", "library") else
                  "append" if (alias, option) == (limits, "provider") else "store")
        parser.add_argument(*(f"--{word}" for word in option.split("/")), action=action,
                            help="has no effect" if option in ignored else None)
    if alias is trees:
        parser.add_argument("parts", nargs="*")
    args = parser.parse_args(words)
    for option in given(args, *ignored):
        print(f"{name}: {option} has no effect", file=sys.stderr)
    build: list[object] = ["--build", os.path.abspath(args.build)] if args.build else []
    args.build = pathlib.Path(args.build or HERE.parent / "build")
    try:
        commands = list(alias(args))
    except ValueError as error:
        parser.error(str(error))
    with tempfile.TemporaryDirectory() as work:
        results = []
        for command in commands:
            run(command, build, file := pathlib.Path(work, f"{command[0]}.json"))
            results += [json.loads(file.read_text())] if file.exists() else []
        if args.json and alias is figures:
            os.makedirs(args.json, exist_ok=True)
            for file in pathlib.Path(work).iterdir():
                shutil.copy(file, args.json)
        elif args.json:
            pathlib.Path(args.json).write_text(json.dumps(results if results[1:] else results[0]))


if __name__ == "__main__":
    main(*sys.argv[1:])
