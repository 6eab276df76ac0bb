# SPDX-License-Identifier: BSD-3-Clause
"""Storage for torch.distributed.checkpoint, which capstan.torch has too.

    import torch.distributed.checkpoint as dcp
    from capstan.torch import StorageReader, StorageWriter

    dcp.save(state, storage_writer=StorageWriter("capstan:/checkpoint"))
    dcp.load(state, storage_reader=StorageReader("capstan:/checkpoint"))

The file is that of save_checkpoint(): the last checkpoint stays until the next one is
complete. A tensor lies in one piece, whoever wrote its shards, so a shard that is wanted
is a box of it (_boxes.py).

Before PyTorch 2 the module is torch.distributed._shard.checkpoint. Version 1.13 cannot
import it under Python 3.11; after this module it can.
"""
from capstan import _checkpoint_id
from capstan._dcp_reader import StorageReader
from capstan._dcp_writer import StorageWriter

__all__ = ["StorageReader", "StorageWriter"]

_checkpoint_id.install()
