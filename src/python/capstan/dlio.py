# SPDX-License-Identifier: BSD-3-Clause
"""Plug-ins for DLIO, the program of MLPerf Storage.

    ++workload.reader.data_loader_classname=capstan.dlio.Loader
    ++workload.reader.data_loader_sampler=iterative
    ++workload.checkpoint.checkpoint_mechanism_classname=capstan.dlio.Checkpointing

DLIO makes and lists its folders itself, so they lie on a mount. The plug-ins go past it.
"""
from __future__ import annotations

import errno
import itertools
import os
from typing import Any, Iterator

from dlio_benchmark.checkpointing.pytorch_checkpointing import PyTorchCheckpointing
from dlio_benchmark.common.enumerations import DataLoaderType, Shuffle
from dlio_benchmark.data_loader.base_data_loader import BaseDataLoader

import capstan.torch
from capstan import _client

__all__ = ["Checkpointing", "Loader"]


def _in_cluster(folder: str) -> str:
    """The cluster's name for a folder on its mount."""
    session = _client.session()
    path = session.find_mounted(folder)
    if path is None or session.stat(path).ino != os.stat(folder).st_ino:
        raise capstan.Error(-errno.EXDEV, f"{folder}: not on a mount of this job's cluster")
    return "capstan://" + path


class Loader(BaseDataLoader):
    """Reads the samples that train.index or valid.index in the data folder lists. It verifies
    their checksums, and does not decode them."""

    def __init__(self, format_type: Any, dataset_type: Any, epoch: int) -> None:
        super().__init__(format_type, dataset_type, epoch, DataLoaderType.CUSTOM)

    def read(self) -> None:
        args, index = self._args, f"{self.dataset_type}.index"
        folder = os.path.join(args.storage_root, args.data_folder)
        url = _in_cluster(folder)
        if not os.path.exists(os.path.join(folder, index)):
            kind = "tfrecord" if str(self.format_type) == "tfrecord" else "raw"
            raise capstan.Error(-errno.ENOENT, (
                f"{folder}: no {index}: run `capstan index --format {kind} --output {index} "
                f"{url} {self.dataset_type}`"))
        is_ordered = args.sample_shuffle == args.file_shuffle == Shuffle.OFF
        self._data = capstan.Dataset(
            url, index=index, batch_size=self.batch_size, epochs=args.epochs, seed=args.seed,
            shuffle="none" if is_ordered else "full", tail="drop", copy=False)
        if len(self._data) < self.num_samples:
            raise capstan.Error(-errno.EINVAL, f"{folder}/{index}: it has {len(self._data)} "
                                               f"samples, and the workload {self.num_samples}")

    def next(self) -> Iterator[capstan.Batch]:
        steps = self.num_samples // (self.batch_size * self._args.comm_size)
        return itertools.islice(self._data, steps)

    def finalize(self) -> None:
        """DLIO calls this after each epoch, while the next one is being read ahead."""


class Checkpointing(PyTorchCheckpointing):
    """Writes each of DLIO's files by save_checkpoint(), which always makes it durable."""

    @classmethod
    def get_instance(cls) -> Checkpointing:
        return cls()

    def _url(self, suffix: str) -> str:
        folder, name = os.path.split(self.get_name(suffix))
        return f"{_in_cluster(folder)}/{name}"

    def save_state(self, suffix: str, state: dict[str, Any], fsync: bool = False) -> None:
        capstan.save_checkpoint(self._url(suffix), state, comm="self")

    def load_state(self, suffix: str, state: dict[str, Any]) -> None:
        loaded, _ = capstan.torch.load_checkpoint(self._url(suffix), comm="self")
        if loaded.keys() != state.keys():
            raise capstan.Error(-errno.EINVAL, f"{self._url(suffix)}: it is of another model")
