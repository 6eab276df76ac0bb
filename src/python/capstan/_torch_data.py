# SPDX-License-Identifier: BSD-3-Clause
"""Datasets of capstan.torch whose samples a DataLoader asks for by number."""
from __future__ import annotations

import contextlib
import functools
import inspect
import io
import multiprocessing.context
import os
import sys
from typing import Any, Callable, Sequence

import torch.utils.data

from capstan import _alone, _mpi, _types, _versions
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
        if isinstance(sample._type, _types.Columns) and not found and \
                (picture := sample._type.picture(data)):
            return picture.convert("RGB")
        if not found:
            raise ValueError(f"{sample.key}: no picture, but {', '.join(fields)}; "
                             "`capstan pack --select pictures' leaves such samples out")
        data = fields[found[0]]
    return Image.open(io.BytesIO(data.tobytes())).convert("RGB")


def _is_own_call(kind: type, frame: Any) -> bool:
    """True if the frame is that of a method of this class, or is called by one that gets items."""
    def codes(*names: str) -> list[Any]:
        found = [vars(base)[name] for base in kind.__mro__ for name in names if name in vars(base)]
        return [getattr(inspect.unwrap(getattr(one, "fget", one)), "__code__", None)
                for one in found]

    if frame.f_code in codes(frame.f_code.co_name):
        return True
    getters = codes("__getitem__", "__getitems__")
    while frame is not None and frame.f_code not in getters:
        frame = frame.f_back
    return frame is not None


class _ForOwnItems:
    """Decorates __getitems__(), which PyTorch calls instead of __getitem__() wherever it finds it.
    So a wrapper that passes attributes on must not find it, and it yields to the __getitem__()
    of a subclass."""

    def __init__(self, method: Callable[..., list[Any]]):
        self._method, self.__doc__ = method, method.__doc__

    def __get__(self, data: Any, kind: type | None = None) -> Any:
        if data is None:
            return self._method
        asker = sys._getframe(1)
        if asker.f_code.co_name in ("__getattr__", "__getattribute__") and \
                not _is_own_call(type(data), asker):
            raise AttributeError("__getitems__")
        if type(data).__getitem__ is Dataset.__getitem__ or _is_own_call(type(data), asker):
            return self._method.__get__(data)
        return lambda numbers: [data[number] for number in numbers]


class Dataset(torch.utils.data.Dataset):
    """Samples by their numbers: for a DataLoader with batch_size, sampler and
    num_workers. An item is transform(sample) of a capstan.Sample, or that itself.

    Nothing is collective: each process reads what it is asked for, in workers too,
    whatever has started the ranks. IterableDataset reads ahead of them.

    comm  the ranks that must have the same index, by default all; "self": it is this rank's own"""

    def __init__(self, path: str | os.PathLike,
                 transform: Callable[[Sample], Any] | None = None, *,
                 index: str | None = None, check: bool = True, comm: Any = None):
        self._samples = _alone.Samples(path, index, check=check)
        self._watch = _versions.Watch(self._samples, comm)
        self.transform = transform

    def __getstate__(self) -> dict[str, Any]:
        if multiprocessing.context.get_spawning_popen() is not None:
            _mpi.keep_from_children()
            self._watch.check(self._samples)  # a spawned worker has no process group
        return self.__dict__

    def __len__(self) -> int:
        return len(self._samples)

    @functools.cached_property
    def classes(self) -> list[str]:
        """Names of the classes: sample.label is a place in it."""
        return list(self.class_to_idx)

    @functools.cached_property
    def class_to_idx(self) -> dict[str, int]:
        """The label of each class, by its name."""
        return self._samples.type.class_to_idx

    def _read(self, numbers: Sequence[int]) -> list[Sample]:
        self._watch.check(self._samples)
        count = len(self._samples)
        items = self._samples.get([int(n) + count if n < 0 else int(n) for n in numbers])
        return [Sample(*item, self._samples.type, self._samples.file_of(item[1]))
                for item in items]

    def _items(self, numbers: Sequence[int]) -> list[Any]:
        return list(map(self._item, self._read(numbers)))

    @_ForOwnItems
    def __getitems__(self, numbers: Sequence[int]) -> list[Any]:
        """Several at once, as PyTorch 2 asks for them: they are read together, unless a subclass
        has its own __getitem__()."""
        return self._items(numbers)

    def __getitem__(self, number: int) -> Any:
        if type(self).__getitem__ is Dataset.__getitem__:
            return self.__getitems__([number])[0]
        return self._items([number])[0]

    def _item(self, sample: Sample) -> Any:
        return sample if self.transform is None else self.transform(sample)


class ImageFolder(Dataset):
    """torchvision.datasets.ImageFolder of a tree that was packed: an item is
    (transform(picture), target_transform(label)). `root` is torchvision's name for `path`.

    `targets`, `samples` and `imgs` are made when one is first asked for, which reads a tar
    header for each sample. Their paths are no files to open, but loader(path) gives the picture.
    As in torchvision, the items follow `samples` if a program changes it."""

    def __init_subclass__(cls, **options: Any):
        super().__init_subclass__(**options)
        for name in vars(cls).keys() & {"find_classes", "make_dataset"}:
            raise TypeError(f"{cls.__name__}.{name}() would not be called, for the tree was "
                            "packed: change `samples`, or pack with --classes")

    def __init__(self, path: str | os.PathLike | None = None,
                 transform: Callable[[Any], Any] | None = None,
                 target_transform: Callable[[int | None], Any] | None = None, *,
                 root: str | os.PathLike | None = None, **options):
        if path is None:
            path, root = root, None
        if path is None or root is not None:
            raise TypeError("ImageFolder takes one directory, as path or root")
        super().__init__(path, transform, **options)
        self.root, self.target_transform = path, target_transform
        if not self.classes:  # read here, for all workers
            if Sample(*self._samples.get([0])[0], self._samples.type).label is None:
                raise ValueError(f"{os.fsdecode(path)}: it has no classes; `capstan pack' "
                                 "makes them of the directories that pictures are in")

    def _named(self, numbers: range) -> list[tuple[str, int | None]]:
        kind, found = self._samples.type, []
        if self._samples.file_of(numbers[0]) is not None:
            names: list[Any] = list(map(self._samples.file_of, numbers))
            return [(name, kind.label(name)) for name in names]
        if isinstance(kind, (_types.Table, _types.Columns)):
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
    def _listed(self) -> list[tuple[str, int | None]]:
        count = len(self._samples)
        return [(f"{self._samples.path}/{name}", label) for first in range(0, count, _AT_ONCE)
                for name, label in self._named(range(first, min(first + _AT_ONCE, count)))]

    @functools.cached_property
    def _numbers(self) -> dict[str, int]:
        return {path: number for number, (path, _) in enumerate(self._listed)}

    @functools.cached_property
    def samples(self) -> list[tuple[str, int | None]]:
        """(path, label) of each."""
        return list(self._listed)

    @functools.cached_property
    def imgs(self) -> list[tuple[str, int | None]]:
        """torchvision's other name for `samples`."""
        return self.samples

    @functools.cached_property
    def targets(self) -> list[int | None]:
        """The label of each sample."""
        return [label for _, label in self.samples]

    def _number(self, path: Any) -> int:
        try:
            return self._numbers[os.fspath(path)]
        except KeyError:
            raise FileNotFoundError(f"{path}: no sample of {self._samples.path}") from None

    def loader(self, path: str) -> Any:
        """The picture of a path in `samples`."""
        return image(self._read([self._number(path)])[0])

    def __len__(self) -> int:
        return len(vars(self).get("samples", self._samples))

    def _items(self, numbers: Sequence[int]) -> list[Any]:
        if "samples" not in vars(self):
            return super()._items(numbers)
        entries = [(int(n), *self.samples[n]) for n in numbers]
        listed = self._listed  # paths may repeat in shards that were not packed here
        read = self._read([n if 0 <= n < len(listed) and listed[n][0] is path else
                           self._number(path) for n, path, _ in entries])
        return [self._transformed(image(sample), label)
                for sample, (_, _, label) in zip(read, entries)]

    def _item(self, sample: Sample) -> Any:
        return self._transformed(image(sample), sample.label)

    def _transformed(self, picture: Any, label: Any) -> Any:
        if self.transform is not None:
            picture = self.transform(picture)
        if self.target_transform is not None:
            label = self.target_transform(label)
        return picture, label
