# SPDX-License-Identifier: BSD-3-Clause
"""How each loader of loaders.py writes and opens a dataset, as its own manual advises.

A dataset is a directory `pictures`, of {"jpg": bytes, "cls": int}, or `tokens`, of arrays.
"""
import functools
import glob
import itertools
import os
import pathlib
import subprocess
from typing import Any, Callable, Iterator, Optional

import numpy
import torch.utils.data

BATCH, SHARDS, TOKENS = 32, 4, 2049
WORKERS = min(len(os.sched_getaffinity(0)), SHARDS)
CACHE = pathlib.Path.home() / "shards"
Make = Callable[[int], Any]  # a sample, by its number
Decode = Optional[Callable[[Any], Any]]  # of a picture's bytes; None for tokens


def workers(setting: str) -> int:
    return 0 if setting.startswith("inline") else WORKERS


class Loader:
    """A setting begins with who loads: the rank itself (inline), its workers, or its threads.
    With "+copy", the shards are copied to a local cache, which lies in memory."""

    module = package = ""
    settings: tuple[str, ...] = ("inline", "workers")
    batches: Any

    def write(self, path: str, make: Make, count: int) -> None:
        raise NotImplementedError

    def open(self, path: str, decode: Decode, setting: str) -> None:
        raise NotImplementedError

    def state(self, steps: int) -> Any:
        return self.batches.state_dict()

    def resume(self, state: Any) -> Iterator[Any]:
        self.batches.load_state_dict(state)
        return iter(self.batches)


class WebDataset(Loader):
    """It has no state, so a job resumes by skipping batches of the same shuffle."""

    module = package = "webdataset"

    def write(self, path: str, make: Make, count: int) -> None:
        import webdataset
        os.mkdir(path)
        with webdataset.ShardWriter(f"{path}/%d.tar", maxcount=count // SHARDS, verbose=0) as out:
            for number, sample in enumerate(map(make, range(count))):
                fields = sample if isinstance(sample, dict) else {"bin": sample.tobytes()}
                out.write({"__key__": str(number), **fields})

    def open(self, path: str, decode: Decode, setting: str) -> None:
        import webdataset

        def item(sample: dict[str, bytes]) -> Any:
            return (decode(sample["jpg"]), int(sample["cls"])) if decode else \
                numpy.frombuffer(sample["bin"], "i4")

        data = webdataset.WebDataset(sorted(glob.glob(f"{path}/*.tar")), shardshuffle=100,
                                     detshuffle=True, seed=1)
        self.batches = torch.utils.data.DataLoader(
            data.compose(webdataset.detshuffle(1000)).map(item), BATCH,
            num_workers=workers(setting))

    def state(self, steps: int) -> int:
        return steps

    def resume(self, state: int) -> Iterator[Any]:
        return itertools.islice(self.batches, state, None)


class Streaming(Loader):
    module, package = "streaming", "mosaicml-streaming"
    settings = (*Loader.settings, "inline+copy", "workers+copy")

    def write(self, path: str, make: Make, count: int) -> None:
        import streaming
        columns = {"jpg": "bytes", "cls": "int"} if isinstance(make(0), dict) else \
            {"tokens": f"ndarray:int32:{TOKENS}"}
        samples = list(map(make, range(count)))
        size = sum(len(sample["jpg"]) if "jpg" in columns else sample.nbytes for sample in samples)
        with streaming.MDSWriter(out=path, columns=columns,
                                 size_limit=int(1.01 * size / SHARDS)) as out:
            for sample in samples:
                out.write(sample if isinstance(sample, dict) else {"tokens": sample})

    def open(self, path: str, decode: Decode, setting: str) -> None:
        import streaming

        class Data(streaming.StreamingDataset):
            def __getitem__(self, at: int) -> Any:
                sample = super().__getitem__(at)
                return (decode(sample["jpg"]), sample["cls"]) if decode else sample["tokens"]

        places = {"remote": path, "local": str(CACHE)} if "+copy" in setting else {"local": path}
        self.batches = streaming.StreamingDataLoader(
            Data(**places, shuffle=True, batch_size=BATCH), BATCH, num_workers=workers(setting))


class LitData(Loader):
    module = package = "litdata"
    settings = (*Loader.settings, "threads", "inline+copy", "workers+copy")

    def write(self, path: str, make: Make, count: int) -> None:
        import litdata
        options = {"chunk_size": count // SHARDS} if isinstance(make(0), dict) else \
            {"chunk_size": count // SHARDS * TOKENS, "item_loader": litdata.TokensLoader()}
        litdata.optimize(functools.partial(self._stored, make), list(range(count)), output_dir=path,
                         num_workers=1, start_method="fork", verbose=False, **options)

    @staticmethod
    def _stored(make: Make, number: int) -> Any:
        sample = make(number)
        return sample if isinstance(sample, dict) else torch.from_numpy(sample)

    def open(self, path: str, decode: Decode, setting: str) -> None:
        import litdata
        options: dict[str, Any] = {"item_loader": litdata.TokensLoader(TOKENS)}
        if decode:
            options = {"transform": lambda sample: (decode(sample["jpg"]), sample["cls"])}
        if "+copy" in setting:
            path, options["cache_dir"] = f"local:{path}", str(CACHE)
        else:
            os.environ["LITDATA_POSIX_FAST"] = "1"  # its own choice on NFS, Lustre and GPFS
        self.batches = litdata.StreamingDataLoader(
            litdata.StreamingDataset(path, shuffle=True, **options), batch_size=BATCH,
            num_workers=workers(setting), backend="thread" if setting == "threads" else "process")


class Capstan(Loader):
    """It reads WebDataset's shards of pictures, and npy files of tokens."""

    module, package = "capstan.torch", "torch"

    def write(self, path: str, make: Make, count: int) -> None:
        if isinstance(make(0), dict):
            WebDataset().write(path, make, count)
        else:
            os.mkdir(path)
            for shard, numbers in enumerate(numpy.arange(count).reshape(SHARDS, -1).tolist()):
                numpy.save(f"{path}/{shard}.npy", numpy.stack(list(map(make, numbers))))
        subprocess.run(["capstan", "index", f"capstan:///{os.path.basename(path)}"], check=True)

    def open(self, path: str, decode: Decode, setting: str) -> None:
        import capstan.torch

        def item(sample: capstan.Sample) -> Any:
            return (decode(sample.fields()["jpg"]), sample.label) if decode else sample.value

        data = capstan.torch.IterableDataset(f"capstan:///{os.path.basename(path)}", transform=item,
                                             batch_size=BATCH, workers=workers(setting))
        self.batches = torch.utils.data.DataLoader(data, batch_size=None)

    def state(self, steps: int) -> Any:
        return self.batches.dataset.state_dict()

    def resume(self, state: Any) -> Iterator[Any]:
        self.batches.dataset.load_state_dict(state)
        return iter(self.batches)


LOADERS = {kind.__name__.lower(): kind for kind in (Capstan, WebDataset, Streaming, LitData)}
