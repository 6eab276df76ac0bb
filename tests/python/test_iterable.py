# SPDX-License-Identifier: BSD-3-Clause
"""IterableDataset in DataLoaders, process groups and Accelerate, without mpi4py:

    test_iterable.py DATASET DIRECTORY

DATASET has 96 samples. Ranks are forked, which saves them the import of PyTorch.
"""
import copy
import importlib
import itertools
import operator
import os
import sys
import warnings

import torch
import torch.distributed as dist
from torch.utils.data import DataLoader

sys.modules["mpi4py"] = None
import capstan.torch  # noqa: E402

path, directory = sys.argv[1:]
warnings.simplefilter("ignore")


def make(**options):
    return capstan.torch.IterableDataset(path, transform=operator.attrgetter("number"),
                                         **{"batch_size": 8, **options})


def order(epoch, seed=0):
    with capstan.Dataset(path, batch=96, epoch=epoch, seed=seed, _part=(0, 1)) as data:
        return [sample.number for sample in next(data)]


def flat(batches, count=None):
    return [int(number) for batch in itertools.islice(batches, count) for number in batch]


def raises(kind, text, call):
    try:
        call()
    except kind as error:
        assert text in str(error), error
    else:
        raise AssertionError(f"no error: {text}")


def check_epochs():
    """Whoever takes len() items and no more has had an epoch; who peeks has not."""
    for own, options in ((0, {}), (2, {}), (0, {"num_workers": 2}),
                         (0, {"num_workers": 2, "persistent_workers": True})):
        data = make(workers=own)
        loader = DataLoader(data, batch_size=None, **options)
        assert flat(loader, 1) == order(0)[:8]
        for epoch in range(3):
            torch.manual_seed(1)  # the workers' seeds repeat
            assert flat(loader, len(loader)) == order(epoch), (own, options, epoch)
        assert data.state_dict()["epoch"] == 3
        assert flat(loader, 11) == order(3)[:88]
        data.set_epoch(7)
        assert flat(loader) == order(7) and flat(loader) == order(8)
    assert flat(copy.deepcopy(data)) == order(9) == flat(data)
    loader = DataLoader(make(batch_size=48), batch_size=None, num_workers=3)
    assert [flat(loader) for _ in range(3)] == [order(epoch) for epoch in range(3)]
    loader = DataLoader(make(), batch_size=None, num_workers=1)
    flat(loader, 2)
    raises(capstan.Error, "StatefulDataLoader", loader.dataset.state_dict)
    loader.dataset.set_epoch(0)
    state = loader.dataset.state_dict()
    assert (state["epoch"], state["step"]) == (0, 0)
    raises(capstan.Error, "an epoch has 12",
           lambda: flat(DataLoader(make(step=12), batch_size=None)))


def check_stateful():
    from torchdata.stateful_dataloader import StatefulDataLoader

    def stateful(workers, **options):
        return StatefulDataLoader(make(**options), batch_size=None, num_workers=workers)

    for workers in 0, 3:
        first = stateful(workers, seed=5)
        assert flat(first) == order(0, 5)
        states = [copy.deepcopy(first.state_dict()) for _ in first]
        for taken in 1, 5, 11:
            second = stateful(workers)
            second.load_state_dict(states[taken - 1])
            assert flat(second) == order(1, 5)[8 * taken:], (workers, taken)
            assert flat(second) == order(2, 5)
        second = stateful(workers)
        second.load_state_dict(first.state_dict())
        assert flat(second) == order(2, 5)
    second = stateful(3, batch_size=4)
    second.load_state_dict(states[4])
    raises(ValueError, "batch=8", lambda: flat(second))


def of_all(batches):
    """The ranks' samples, step by step."""
    both = [None] * dist.get_world_size()
    dist.all_gather_object(both, [flat([batch]) for batch in batches])
    return flat(itertools.chain(*zip(*both)))


def check_accelerate():
    import accelerate

    prepare = accelerate.Accelerator(cpu=True).prepare
    for workers, options in (0, {}), (2, {}), (0, {"batch_size": 0, "batch": 16}):
        loader = prepare(DataLoader(make(**options), batch_size=None, num_workers=workers))
        assert len(loader) == 6
        assert of_all(loader) == order(0) and of_all(loader) == order(1)
    assert of_all(DataLoader(make(), batch_size=None)) == order(0)  # not prepared


def run_rank(rank, early):
    batches = capstan.Dataset(path, batch_size=8)
    groups = {"store": dist.FileStore(directory + "/store", 2), "rank": rank, "world_size": 2}
    dist.init_process_group("gloo", **groups)
    assert of_all([sample.number for sample in batch] for batch in batches) == order(0)
    for epoch, options in enumerate(({"num_workers": 2}, {}, {"num_workers": 1})):
        if epoch == 2 and rank == 1:
            options["multiprocessing_context"] = "spawn"
        assert of_all(DataLoader(early, batch_size=None, **options)) == order(epoch)
    own = [dist.new_group([i]) for i in range(2)][rank]
    assert flat(make(comm=own)) == order(0)
    os.environ.update(RANK=str(1 - rank), WORLD_SIZE="2")
    raises(capstan.Error, "by torch.distributed, but", lambda: flat(early))
    assert flat(make(comm=own)) == order(0)
    os.environ.update(RANK=str(rank), LOCAL_RANK=str(rank), LOCAL_WORLD_SIZE="2",
                      MASTER_ADDR="127.0.0.1")
    check_accelerate()
    dist.destroy_process_group()


if __name__ == "__main__":
    check_epochs()
    check_stateful()
    importlib.import_module("accelerate")  # once, for both ranks
    torch.multiprocessing.start_processes(run_rank, (make(),), 2, start_method="fork")
    # Left open at the program's end, which says nothing of them.
    left = [iter(DataLoader(make(workers=own), batch_size=None, num_workers=workers))
            for own, workers in ((0, 0), (1, 0), (0, 1))]
    left += [iter(capstan.torch.Dataset(path)), capstan.Dataset(path)]
    for batches in left:
        next(batches)
    with open("/proc/self/maps") as maps:
        assert "libmpi" not in maps.read()
    print("ok")
