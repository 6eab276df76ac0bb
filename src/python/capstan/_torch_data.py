# SPDX-License-Identifier: BSD-3-Clause
"""Datasets of capstan.torch whose samples a DataLoader asks for by number."""
from __future__ import annotations

import contextlib
import functools
import io
import multiprocessing.context
import os
import warnings
from typing import Any, Callable, Sequence

import torch.utils.data

from capstan import _alone, _mpi, _types
from capstan._lib import Error
from capstan.dataset import Sample

IMAGES = {"bmp", "gif", "jpeg", "jpg", "pgm", "png", "ppm", "tif", "tiff", "webp"}
_HEAD = 2048  # bytes of a sample that hold its first header, unless the name is very long
_AT_ONCE = 1024  # samples


def _picture_field(sample: Sample) -> str | None:
    """Its ending as it is spelled. It may be all that was read."""
    with contextlib.suppress(Error):
        for ending, _ in sample._members():
            if ending.split(".")[-1].lower() in IMAGES:
                return ending
    return None


def image(sample: Sample) -> Any:
    """The picture in a sample, as a PIL.Image in RGB."""
    from PIL import Image

    data = sample.array
    if isinstance(sample._type, _types.Table):
        data = sample._type.picture(sample.array)
    elif not sample.is_file:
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

    def __getstate__(self) -> dict[str, Any]:
        if multiprocessing.context.get_spawning_popen() is not None:
            _mpi.keep_from_children()
        return self.__dict__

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
    (transform(picture), target_transform(label)). `root` is torchvision's name for `path`.

    `targets`, `samples` and `imgs` are made when one is first asked for, which reads a tar
    header for each sample. Their paths are names, not files to open."""

    def __init__(self, path: str | os.PathLike | None = None,
                 transform: Callable[[Any], Any] | None = None,
                 target_transform: Callable[[int | None], Any] | None = None, *,
                 root: str | os.PathLike | None = None, **options):
        if path is None:
            path, root = root, None
        if path is None or root is not None:
            raise TypeError("ImageFolder takes one directory, as path or root")
        super().__init__(path, transform, **options)
        self.target_transform = target_transform
        if not self.classes:  # read here, for all workers
            if Sample(*self._samples.get([0])[0], self._samples.type).label is None:
                raise ValueError(f"{os.fsdecode(path)}: it has no classes; `capstan pack' "
                                 "makes them of the directories that pictures are in")

    def _named(self, numbers: range) -> list[tuple[str, int | None]]:
        kind, found = self._samples.type, []
        if self._samples.file_of(numbers[0]) is not None:
            names: list[Any] = list(map(self._samples.file_of, numbers))
            return [(name, kind.label(name)) for name in names]
        if isinstance(kind, _types.Table):
            return [(str(item[1]), Sample(*item, kind).label)
                    for item in self._samples.get(numbers)]
        for item in self._samples.get(numbers, _HEAD if kind.class_to_idx else 0):  # else .cls
            sample = Sample(*item, kind)
            if _picture_field(sample) is None:
                sample = Sample(*self._samples.get([sample.number])[0], kind)
            ending = _picture_field(sample)
            found.append((f"{sample.key}{'.' + ending if ending else ''}", sample.label))
        return found

    @functools.cached_property
    def samples(self) -> list[tuple[str, int | None]]:
        """(path, label) of each."""
        return [(f"{self._samples.path}/{name}", label) for first in range(0, len(self), _AT_ONCE)
                for name, label in self._named(range(first, min(first + _AT_ONCE, len(self))))]

    @functools.cached_property
    def imgs(self) -> list[tuple[str, int | None]]:
        return self.samples

    @functools.cached_property
    def targets(self) -> list[int | None]:
        return [label for _, label in self.samples]

    def __setattr__(self, name: str, value: Any) -> None:
        if name == "samples" and name in vars(self):
            warnings.warn("setting ImageFolder.samples changes no item: choose samples by "
                          "torch.utils.data.Subset, and labels by target_transform", stacklevel=2)
        super().__setattr__(name, value)

    def _item(self, sample: Sample) -> Any:
        picture, label = image(sample), sample.label
        if self.transform is not None:
            picture = self.transform(picture)
        if self.target_transform is not None:
            label = self.target_transform(label)
        return picture, label
