# SPDX-License-Identifier: BSD-3-Clause
"""Datasets for torch.utils.data.DataLoader: what capstan.torch shows of them."""
from __future__ import annotations

import copy
import io
import os
from typing import Any, Callable, Iterator, Mapping, Sequence

import torch.utils.data
from mpi4py import MPI

from capstan import _alone, dataset
from capstan.dataset import Batch, Sample

IMAGES = {"bmp", "gif", "jpeg", "jpg", "pgm", "png", "ppm", "tif", "tiff", "webp"}


def image(sample: Sample) -> Any:
    """The picture in a sample, as a PIL.Image in RGB."""
    from PIL import Image

    data = sample.array
    if not sample.is_file:
        fields = sample.fields()
        found = [name for name in fields if name.split(".")[-1].lower() in IMAGES]
        if not found:
            raise ValueError(f"{sample.key}: no picture, but {', '.join(fields)}; "
                             "`capstan pack --select pictures' leaves such samples out")
        data = fields[found[0]]
    return Image.open(io.BytesIO(data.tobytes())).convert("RGB")


class Dataset(torch.utils.data.Dataset):
    """Samples by their numbers: for a DataLoader with batch_size, sampler and
    num_workers. An item is transform(sample) of a capstan.Sample, or that itself.

    Nothing is collective: each process reads what it is asked for, in workers too,
    whatever has started the ranks. IterableDataset reads ahead of them."""

    def __init__(self, path: str | os.PathLike,
                 transform: Callable[[Sample], Any] | None = None, *,
                 index: str | None = None, check: bool = True):
        self._samples = _alone.Samples(path, index, check=check)
        self.transform = transform

    def __len__(self) -> int:
        return len(self._samples)

    @property
    def classes(self) -> list[str]:
        """Names of the classes: sample.label is a place in it."""
        return list(self.class_to_idx)

    @property
    def class_to_idx(self) -> dict[str, int]:
        return self._samples.type.class_to_idx

    def __getitems__(self, numbers: Sequence[int]) -> list[Any]:
        """Several at once, as PyTorch 2 asks for them: they are read together."""
        count = len(self)
        items = self._samples.get([int(n) + count if n < 0 else int(n) for n in numbers])
        return [self._item(Sample(*item, self._samples.type, self._samples.file_of(item[1])))
                for item in items]

    def __getitem__(self, number: int) -> Any:
        return self.__getitems__([number])[0]

    def _item(self, sample: Sample) -> Any:
        return sample if self.transform is None else self.transform(sample)


class ImageFolder(Dataset):
    """torchvision.datasets.ImageFolder of a tree that was packed: an item is
    (transform(picture), target_transform(label))."""

    def __init__(self, path: str | os.PathLike,
                 transform: Callable[[Any], Any] | None = None,
                 target_transform: Callable[[int | None], Any] | None = None, **options):
        super().__init__(path, transform, **options)
        self.target_transform = target_transform
        if not self.classes:  # read here, for all workers
            raise ValueError(f"{os.fsdecode(path)}: it has no classes; `capstan pack' "
                             "makes them of the directories that pictures are in")

    def _item(self, sample: Sample) -> Any:
        picture, label = image(sample), sample.label
        if self.transform is not None:
            picture = self.transform(picture)
        if self.target_transform is not None:
            label = self.target_transform(label)
        return picture, label


class IterableDataset(torch.utils.data.IterableDataset):
    """Steps of a capstan.Dataset, whose options it takes: for a DataLoader with
    batch_size=None. An item is, of a step's samples on this rank,

    transform   collate_fn([transform(sample), ...]), by default as the DataLoader's
    decode      or decode(batch) of the whole capstan.Batch
    neither     a list with a uint8 tensor for each sample

    workers     processes that read and decode

    Each iteration takes the next `epochs` epochs. One that is left early, by all
    ranks, does not count; its loader is closed when the next one begins, by close(),
    or at the program's end. state_dict() says where the job is, for any number of
    ranks.

    A DataLoader may have the workers instead, by num_workers. Then the dataset does
    not see how far they are: call set_epoch() before each epoch, and do not ask for
    its state.

    All ranks have the same number of steps, and a sample in each, as
    DistributedDataParallel needs it: tail="short" is "each" here. Samples that come
    once more for that have `is_padding`."""

    def __init__(self, path: str | os.PathLike,
                 decode: Callable[[Batch], Any] | None = None, *,
                 transform: Callable[[Sample], Any] | None = None,
                 collate_fn: Callable[[list[Any]], Any] | None = None,
                 workers: int = 0, **options):
        super().__init__()
        if decode is not None and (transform or collate_fn):
            raise ValueError("decode takes a whole batch, transform a sample: give one "
                             "of them")
        if options.get("tail") == "short":
            options["tail"] = "each"
        self._path, self._options, self._workers = path, options, workers
        self._decode = decode if decode is not None else self.tensors
        if transform is not None or collate_fn is not None:
            self._decode = self._collate
        self._transform, self._collate_fn = transform, collate_fn
        comm = options.get("comm")
        if comm is None:
            comm = MPI.COMM_WORLD
            self._ranks = dataset.launched() or (comm.rank, comm.size)
        else:
            self._ranks = comm.rank, comm.size
        # In memory that workers share, so that they see a new one while they live.
        self._begin = torch.zeros(2, dtype=torch.int64).share_memory_()
        self._begin[0] = self._first = options.pop("epoch", 0)
        self._begin[1] = options.pop("step", 0)
        self._position = self._first, int(self._begin[1])
        self._data: dataset.Dataset | None = None
        self._steps: int | None = None

    @staticmethod
    def tensors(batch: Batch) -> list[torch.Tensor]:
        return [torch.from_numpy(sample.array) for sample in batch]

    def _collate(self, batch: Batch) -> Any:
        items = [sample if self._transform is None else self._transform(sample)
                 for sample in batch]
        if self._collate_fn is not None:
            return self._collate_fn(items)
        return torch.utils.data.default_collate(items)

    @property
    def batch(self) -> int:
        """Samples a step, of all ranks."""
        options, ranks = self._options, self._ranks[1]
        return options.get("batch") or (options.get("batch_size") or 32) * ranks

    @property
    def steps(self) -> int:
        """Steps of an epoch."""
        if self._steps is None:
            count = _alone.count(self._path, self._options.get("index"))
            self._steps = count // self.batch if \
                self._options.get("tail", "drop") == "drop" else -(-count // self.batch)
        return self._steps

    def __len__(self) -> int:
        """Steps of an iteration."""
        epochs = self._options.get("epochs", 1)
        if epochs is None:
            raise TypeError("epochs=None: it has no end")
        return self.steps * epochs

    def set_epoch(self, epoch: int) -> None:
        """Where the next iteration begins."""
        if epoch != self._begin[0]:  # else it may have a step, too
            self._move(epoch, 0)
        self._first = epoch

    def _move(self, epoch: int, step: int) -> None:
        self._begin[0], self._begin[1] = epoch, step
        self._position = epoch, step

    def state_dict(self) -> dict[str, Any]:
        """Where the job is: behind the last item that was given, on all ranks."""
        if torch.utils.data.get_worker_info() is not None:
            raise RuntimeError("a DataLoader's worker does not know where the job is: "
                               "give the dataset workers=N, not the DataLoader")
        return {"epoch": self._position[0], "step": self._position[1],
                "batch": self.batch, "seed": self._options.get("seed", 0)}

    def load_state_dict(self, state: Mapping[str, Any]) -> None:
        """The next iteration goes on from there, to where it would have ended. Where
        a step has another number of samples now, the first may have some that were
        seen."""
        self._options["seed"] = state["seed"]
        self._move(*dataset.resume(state, self.batch, self.steps))

    def close(self) -> None:
        """End an iteration that was left early. Collective."""
        data, self._data = self._data, None
        if data is not None:
            data.close()

    def _decode_one(self, batch: Batch) -> Any:
        try:
            return self._decode(batch)
        except Exception as error:
            if len(batch) > 0:
                raise
            raise ValueError(f"batch={self._options.get('batch')} leaves this rank "
                             "without a sample: it must be at least the number of "
                             "ranks") from error

    def _open(self, **options: Any) -> dataset.Dataset:
        epochs = self._options.get("epochs", 1)
        epoch, step = self._begin.tolist()
        if epochs:
            epochs -= (epoch - self._first) % epochs
        return dataset.Dataset(self._path, **{
            **self._options, "epoch": epoch, "step": step, "epochs": epochs, **options})

    def _iterate_worker(self, worker: int, workers: int) -> Iterator[Any]:
        """The steps of one of a DataLoader's workers, which takes them in turn."""
        part = self._ranks + (worker, workers)
        with self._open(comm=None, info=MPI.INFO_NULL, _part=part) as data:
            for batch in data:
                yield self._decode_one(batch)

    def _iterate_workers(self) -> Iterator[Any]:
        whole = copy.copy(self)
        whole._workers = 0
        place = self._begin[0].item() * self.steps + self._begin[1].item()
        for item in torch.utils.data.DataLoader(whole, batch_size=None,
                                                num_workers=self._workers):
            place += 1
            self._position = divmod(place, self.steps)
            yield item

    def _iterate(self) -> Iterator[Any]:
        # Not by `with`: a rank that leaves alone must not wait for the others.
        self._data = data = self._open()
        for batch in data:
            item = self._decode_one(batch)
            state = data.state_dict()
            self._position = state["epoch"], state["step"]
            yield item
        self.close()

    def __iter__(self) -> Iterator[Any]:
        worker = torch.utils.data.get_worker_info()
        if worker is not None:
            yield from self._iterate_worker(worker.id, worker.num_workers)
            return
        self.close()
        epoch, step = self._begin.tolist()
        self._position = epoch, step
        yield from self._iterate_workers() if self._workers else self._iterate()
        self._move(*self._position)
