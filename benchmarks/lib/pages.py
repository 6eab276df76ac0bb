# SPDX-License-Identifier: BSD-3-Clause
"""The published figures as text, for benchmarks/publish.

In doc/performance.md, the lines between <!-- NAME --> and <!-- end --> get the command of that
result, and the tables of its first run. README's headlines have the worst figure of all runs.
"""
import re
from statistics import geometric_mean, median
from typing import Any, Callable, Iterator, NamedTuple

from filesystems import PEERS, RATES, cell, multiples, number, rows, select

Data = dict[str, Any]
AGREEMENT = 1.2  # the greatest figure of a headline's runs over the least
BAR_MAX = 19  # characters of the longest bar in README
TITLES = {"capstan": "Capstan", "libfabric": "over libfabric", "close-to-open": "`--close-to-open`",
          "previous": "Capstan 0.9", "preload": "preload library",
          "gluster": "GlusterFS", "moosefs": "MooseFS", "local": "local files",
          "orangefs": "OrangeFS", "cephfs": "CephFS",
          "webdataset": "webdataset", "streaming": "mosaicml-streaming", "litdata": "litdata"}
COUNTS = {"packets": "packets", "MB": "MB on the links", "server-ms": "servers' CPU, ms"}


class Headline(NamedTuple):
    work: str
    speedup: float  # above 1 if Capstan is faster
    rival: str

    def claim(self) -> str:
        return f"{self.speedup:.{1 if self.speedup >= 1 else 2}f} times as fast as {self.rival}"


def mean(data: Data, system: str) -> float:
    return geometric_mean(multiples(select(data["turns"]), [system, *PEERS],
                                    data["benchmark"] in RATES).values())


def over_independent(data: Data) -> dict[str, float]:
    shares = {row["way"]: row["share"] for row in data["rows"] if row["pattern"] == "read-same"}
    return {"independent reads": shares["collective"] / shares["independent"]}


def over_peers(data: Data, system: str = "capstan", job: str = "") -> dict[str, float]:
    """The speedup over each peer, in one job or as the geometric mean of the peer's jobs."""
    are_rates = data["benchmark"] in RATES
    figures = {name: row for name, row in select(data["turns"]).items() if job in ("", name)}
    ratios = {peer: multiples(figures, [system, peer], are_rates) for peer in PEERS}
    return {TITLES[peer]: geometric_mean(jobs.values()) ** (1 if are_rates else -1)
            for peer, jobs in ratios.items() if jobs}


def headlines(results: Data) -> list[Headline]:
    """Each has the least speedup of any run, over the rivals that have finished all runs."""
    def of(work: str, name: str, speedups: Callable[..., dict[str, float]] = over_peers,
           **which: str) -> Headline:
        runs = [speedups(run["data"], **which) for run in results[name]["runs"]]
        rivals = {rival: [run[rival] for run in runs] for rival in runs[0]
                  if all(rival in run for run in runs)}
        if not rivals:
            raise ValueError(f"{name}: no peer has finished all runs")
        rival, values = min(rivals.items(), key=lambda item: min(item[1]))
        if len(values) < 2 or max(values) > AGREEMENT * min(values):
            raise ValueError(f"{name}: a headline needs two runs within a fifth, and has {values}")
        return Headline(work, min(values), rival)

    return [of("8 hosts read one file together", "same", over_independent),
            of("collective I/O of simulations", "kernels-2"),
            of("IO500, bandwidth", "io500", job="bandwidth"),
            of("IO500, metadata", "io500", job="metadata"),
            of("random reads of 4 KiB, 64 at once", "random", job="libaio"),
            of("I/O loops of training programs", "training"),
            of("tar, ls, rm and the like", "everyday"),
            of("the same with --close-to-open", "everyday", system="close-to-open")]


def readme(text: str, results: Data) -> str:
    """Draw the headlines in characters, because README is plain text."""
    lines = headlines(results)
    width = max(len(line.work) for line in lines)
    scale = BAR_MAX / max(line.speedup for line in lines)
    chart = "".join(f"    {line.work:{width}}  {'#' * round(line.speedup * scale):{BAR_MAX}}  "
                    f"{line.claim()}\n" for line in lines)
    text, count = re.subn(r"(\nHeadline figures\n-+\n\n(?:\S.*\n)+\n)(?:    .*\n)+",
                          lambda found: found[1] + chart, text)
    if count != 1:
        raise ValueError("README has no chart of headline figures")
    return text


def table(head: list[str], lines: list[list[str]]) -> str:
    return "\n".join(f"| {' | '.join(line)} |" for line in [head, ["---"] * len(head), *lines])


def counts(data: Data) -> Iterator[list[str]]:
    """Sums over the patterns that every system has finished."""
    for verb in "write", "read":
        for count, title in COUNTS.items():
            whole = [row for job, row in select(data["turns"], count).items()
                     if job.endswith(verb) and len(row) == len(data["systems"])]
            yield [f"{len(whole)} {verb}s: {title}", *(
                number(sum(median(row[system]) for row in whole)) for system in data["systems"])]


def idle_and_busy(data: Data) -> Iterator[list[str]]:
    times, ratios, losses = (select(data["turns"], count) for count in ("", "busy/idle", "lost-us"))
    for job in ratios:
        idle = job.removesuffix("-busy")
        yield [idle, *(number(median(row["capstan"])) for row in (times[idle], times[job])),
               cell(ratios[job]["capstan"]), number(median(losses[job]["capstan"]))]


def comparison(data: Data) -> Iterator[str]:
    name, systems = data["benchmark"], data["systems"]
    titles = [TITLES[system] for system in systems]
    if not any("An ordinary user" in line for line in data["terms"]):
        raise ValueError(f"root has run {name}: {' '.join(data['terms'])}")
    if name == "calls":
        yield table(["microseconds", "idle", "busy", "busy over idle", "lost by the computation"],
                    list(idle_and_busy(data)))
        return
    lines = rows(select(data["turns"]), systems, name in RATES, data["timed"])
    if name not in RATES:
        lines.append(["geometric mean of the multiples",
                      *(f"{mean(data, system):.2f}" for system in systems), ""])
    yield table([RATES.get(name, "seconds"), *titles, "multiple"], lines)
    if losses := [row for row in select(data["turns"], "lost-ms").values()
                  if len(row) == len(systems)]:
        yield table(["sum", *titles], [["ms that the computation loses", *(
            number(sum(median(row[system]) for row in losses)) for system in systems)]])
    elif name == "kernels":
        yield table(["sum", *titles], list(counts(data)))
    if name == "loaders":
        for count, title in ("first-batch", "the first batch"), ("resume", "resume"):
            yield table([f"seconds to {title}", *titles, "multiple"],
                        rows(select(data["turns"], count), systems, False, 0))
        yield table(["fastest setting", *titles], [
            [job, *(dict(key.split("@") for key in row)[system] for system in systems)]
            for job, row in data["turns"].items() if ":" not in job])
    if name in ("training_jobs", "loaders") and not losses:
        yield table(["bytes moved over bytes used", *titles], [
            [job, *(number(median(row[system])) for system in systems)]
            for job, row in select(data["turns"], "moved/used").items()])


def cache(data: list[Data]) -> Iterator[str]:
    """The lines of benchmarks/first_epoch, with one row for each size and layout."""
    found: dict[str, Data] = {}
    for line in data:
        found.setdefault("{:g} {}".format(*line["terms"]), {})[line["way"]] = line
    head = ["in place", "copy", "rclone", "Capstan"]

    def cells(row: Data, figure: str, digits: int) -> Iterator[str]:
        for way in "place", "copy", "rclone", "capstan":
            yield "-" if way not in row else "failed" if row[way]["failure"] == "failed" else \
                "over " * bool(row[way]["failure"]) + f"{row[way][figure]:.{digits}f}"

    def multiple(row: Data, figure: str, *ways: str) -> str:
        others = [row[way][figure] for way in ways if way in row and not row[way]["failure"]]
        return f"{row['capstan'][figure] / min(others):.2f}"

    yield table(["seconds", *head, "over in place", "over the best"], [
        [name, *cells(row, "seconds", 1), multiple(row, "seconds", "place"),
         multiple(row, "seconds", "place", "copy", "rclone")] for name, row in found.items()])
    yield table(["times the dataset sent", *head, "over in place", "later, over the excess"], [
        [name, *cells(row, "sent", 2), multiple(row, "sent", "place"),
         f"{row['capstan']['later']:.2f}" if row["capstan"]["later"] else "-"]
        for name, row in found.items()])


def tables(run: Data) -> Iterator[str]:
    data = run["data"]
    if "terms" in data:
        yield from comparison(data)
    elif "link_bytes_per_s" in data:
        cells: dict[str, list[str]] = {}
        for row in data["rows"][1:]:  # The first one makes the file.
            cells.setdefault(row["pattern"], [row["pattern"]]).append(cell(row["shares"]))
        yield table(["share of the links", "collective", "independent"], list(cells.values()))
    elif isinstance(data, list) and data and "later" in data[0]:
        yield from cache(data)
    else:
        yield "```text\n" + "\n".join(map(str.rstrip, run["printed"])).strip("\n") + "\n```"


def block(name: str, results: Data) -> Iterator[str]:
    if name == "source":
        machines = " and ".join(sorted({result["machine"] for result in results.values()}))
        yield f"The machine has {machines}. Each command names the commit that it has measured."
        return
    if name not in results:
        raise ValueError(f"results/commands has no {name}")
    yield f"    {results[name]['command']}    # {results[name]['commit']}"
    yield from tables(results[name]["runs"][0])


def manual(text: str, results: Data) -> str:
    marked = re.compile(r"<!-- ([\w-]+) -->\n.*?<!-- end -->", re.S)
    if re.search(r"^\||\d\.\d\d", marked.sub("", text), re.M):
        raise ValueError("doc/performance.md has a table or a figure that no result makes")
    return marked.sub(lambda found: "\n\n".join(
        [f"<!-- {found[1]} -->", *block(found[1], results), "<!-- end -->"]), text)
