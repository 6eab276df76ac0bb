# SPDX-License-Identifier: BSD-3-Clause
"""The published figures as text, for benchmarks/publish.

In doc/performance.md, the lines between <!-- NAME --> and <!-- end --> get the command of that
result, and the tables of its first run. README's headlines have the figure of every run.
"""
import re
import textwrap
from statistics import geometric_mean, median
from typing import Any, Callable, Iterator

from filesystems import PEERS, RATES, cell, multiples, number, rows, select

Data = dict[str, Any]
AGREEMENT = 1.2  # the greatest figure of a headline's runs over the least
TITLES = {"capstan": "Capstan", "libfabric": "over libfabric", "close-to-open": "`--close-to-open`",
          "gluster": "GlusterFS", "moosefs": "MooseFS", "local": "local files",
          "webdataset": "webdataset", "streaming": "mosaicml-streaming", "litdata": "litdata"}
COUNTS = {"packets": "packets", "MB": "MB on the links", "server-ms": "servers' CPU, ms"}


def ratios(data: Data, system: str = "capstan") -> dict[str, float]:
    return multiples(select(data["turns"]), [system, *PEERS], data["benchmark"] in RATES)


def mean(data: Data, system: str = "capstan") -> float:
    return geometric_mean(ratios(data, system).values())


def share(data: Data, way: str) -> float:
    return next(float(row["share"]) for row in data["rows"]
                if (row["pattern"], row["way"]) == ("read-same", way))


def headlines(results: Data) -> list[str]:
    def of(name: str, figure: Callable[..., float], *words: str) -> str:
        values = [figure(run["data"], *words) for run in results[name]["runs"]]
        if len(values) < 2 or max(values) > AGREEMENT * min(values):
            raise ValueError(f"{name}: a headline needs two runs within a fifth, and has {values}")
        first, *others = (f"{value:.2f}" for value in values)
        return f"{first}\xa0({', '.join(others)})"

    def job(data: Data, name: str) -> float:
        return ratios(data)[name]

    return [
        "Over libfabric's tcp;ofi_rxm, eight hosts that read one file together from four servers "
        f"reach {of('same', share, 'collective')} of what links of 200 Mbit/s allow. Independent "
        f"reads, which the servers' links limit to half, reach {of('same', share, 'independent')}.",
        f"Eight collective I/O patterns of simulations take {of('kernels-2', mean)} of the time of "
        "ROMIO or OMPIO on the better peer, with two ranks on the two cores and cold reads. Over "
        f"libfabric they take {of('kernels-2', mean, 'libfabric')}.",
        f"A short IO500 has {of('io500', job, 'bandwidth')} times the better peer's bandwidth, and "
        f"{of('io500', job, 'metadata')} times its metadata score.",
        f"With 64 random reads of 4 KiB under way, a mount has {of('random', job, 'libaio')} times "
        "the better peer's IOPS.",
        "Nine I/O patterns of training programs, which are no whole programs, take "
        f"{of('training', mean)} of the better peer's time on a mount.",
        f"Everyday work, such as tar, ls and rm, takes {of('everyday', mean)} of the better peer's "
        f"time on a default mount, and {of('everyday', mean, 'close-to-open')} with "
        "--close-to-open. Removing is slower than on MooseFS, and listing no faster."]


def readme(text: str, results: Data) -> str:
    items = "".join(textwrap.fill(f"- {line}", 96, subsequent_indent="  ", break_on_hyphens=False)
                    + "\n" for line in headlines(results)).replace("\xa0", " ")
    text, count = re.subn(r"(?s)(\nHeadline figures\n.*?\n\n)- .*?\n(?=\nManual\n)",
                          lambda found: found[1] + items, text)
    if count != 1:
        raise ValueError("README has no list of headline figures")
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


def comparison(data: Data) -> Iterator[str]:
    name, systems = data["benchmark"], data["systems"]
    titles = [TITLES[system] for system in systems]
    if not any("An ordinary user" in line for line in data["terms"]):
        raise ValueError(f"root has run {name}: {' '.join(data['terms'])}")
    lines = rows(select(data["turns"]), systems, name in RATES, data["timed"])
    if name not in RATES:
        lines.append(["geometric mean of the multiples",
                      *(f"{mean(data, system):.2f}" for system in systems), ""])
    yield table([RATES.get(name, "seconds"), *titles, "multiple"], lines)
    if name == "kernels":
        yield table(["sum", *titles], list(counts(data)))
    if name == "loaders":
        for count, title in ("first-batch", "the first batch"), ("resume", "resume"):
            yield table([f"seconds to {title}", *titles, "multiple"],
                        rows(select(data["turns"], count), systems, False, 0))
        yield table(["fastest setting", *titles], [
            [job, *(dict(key.split("@") for key in row)[system] for system in systems)]
            for job, row in data["turns"].items() if ":" not in job])
    if name in ("training_jobs", "loaders"):
        yield table(["bytes moved over bytes used", *titles], [
            [job, *(number(median(row[system])) for system in systems)]
            for job, row in select(data["turns"], "moved/used").items()])


def tables(run: Data) -> Iterator[str]:
    data = run["data"]
    if "terms" in data:
        yield from comparison(data)
    elif "link_bytes_per_s" in data:
        cells: dict[str, list[str]] = {}
        for row in data["rows"][1:]:  # The first one makes the file.
            cells.setdefault(row["pattern"], [row["pattern"]]).append(cell(row["shares"]))
        yield table(["share of the links", "collective", "independent"], list(cells.values()))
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
