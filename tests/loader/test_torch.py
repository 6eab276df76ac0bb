# SPDX-License-Identifier: BSD-3-Clause
"""capstan.torch under mpirun: test_torch.py DATASET WEIGHTS CHECKPOINT MEETING CAPSTAN

Run by test_tensors.sh; test_weights.py made WEIGHTS, and CHECKPOINT is written. MEETING
is a file for PyTorch's ranks to meet at, and CAPSTAN the program.
"""
import sys
import warnings

import torch.utils.data
from mpi4py import MPI

import capstan.torch
import test_distributed
import test_weights

comm = MPI.COMM_WORLD


def numbers(data):
    """Of all ranks, step by step, and of what was yielded here."""
    batches = [list(item) for item in
               torch.utils.data.DataLoader(data, batch_size=None)]
    return [sorted(sum(step, [])) for step in zip(*comm.allgather(batches))]


def decode(batch):
    return [sample.number for sample in batch]


data = capstan.torch.IterableDataset(sys.argv[1], decode, batch=20, seed=7)
first, second = numbers(data), numbers(data)
assert first != second and len(first) == len(second)
assert sorted(sum(first, [])) == list(range(151))
data.set_epoch(0)
assert numbers(data) == first

# Left early by all ranks, twice: it begins anew, and counts for nothing.
data.set_epoch(1)
for _ in range(2):
    for item in torch.utils.data.DataLoader(data, batch_size=None):
        break
assert numbers(data) == second

# Resumed: the step is the first epoch's, also where that is said once more.
data = capstan.torch.IterableDataset(sys.argv[1], decode, batch=20, seed=7,
                                     epoch=1, step=2)
data.set_epoch(1)
assert numbers(data) == second[2:]
data.set_epoch(0)
assert numbers(data) == first


# By batches of a rank, with its transform and its workers, or a DataLoader's.
def number(sample):
    assert len(sample.fields()) > 0
    return sample.number


def load(data, **options):
    return [getattr(item, "tolist", lambda: item)() for item in
            torch.utils.data.DataLoader(data, batch_size=None, **options)]


warnings.filterwarnings("ignore", message="This DataLoader will create")
wish = {"transform": number, "batch_size": 9, "seed": 7}
data = capstan.torch.IterableDataset(sys.argv[1], **wish)
expected = load(data)
assert len(expected) == len(data) == data.steps == -(-151 // (9 * comm.size))
assert load(capstan.torch.IterableDataset(sys.argv[1], **wish), num_workers=3) == expected
data = capstan.torch.IterableDataset(sys.argv[1], workers=2, **wish)
for count, item in enumerate(data, 1):
    if count == 1:
        break
state = data.state_dict()
again = capstan.torch.IterableDataset(sys.argv[1], **wish)
again.load_state_dict(state)
again.set_epoch(state["epoch"])
assert load(again) == expected[1:]
assert again.state_dict()["epoch"] == 1 and load(again) != expected

# One rank peeks within an epoch, and then all begin another: the epoch goes on.
data, seen = capstan.torch.IterableDataset(sys.argv[1], **wish), []
for step, item in enumerate(data):
    seen.append(item.tolist())
    if step == 1 and comm.rank == 0:
        assert next(iter(data)).tolist() == expected[0] and data.state_dict()["step"] == 2
    if step == 3:
        assert [item.tolist() for _, item in zip(range(3), data)] == expected[:3]
assert seen == expected

# Where one sample is left for two ranks, both have a last step.
for tail, count in ("drop", 150), ("pad", 300), ("short", 150 + comm.size):
    data = capstan.torch.IterableDataset(sys.argv[1], decode, batch=150, tail=tail)
    steps = numbers(data)
    assert len(steps) == len(data) and sum(map(len, steps)) == count, tail

# By number: a sampler shares them out, workers read. Negative ones count from the end.
data = capstan.torch.Dataset(sys.argv[1], number)
sampler = torch.utils.data.DistributedSampler(data, comm.size, comm.rank)
loaded = load(torch.utils.data.Subset(data, list(sampler)), num_workers=1)
assert set(sum(comm.allgather(loaded), [])) == set(range(151))
assert data[-1] == 150 and data.__getitems__([3, 3, 1]) == [3, 3, 1]
try:
    data[151]
    raise AssertionError("there is none such")
except IndexError:
    pass

# Weights: PyTorch's own types where it has them, else the values, as NumPy's are.
warnings.simplefilter("ignore")  # of types that nobody knows
loaded = capstan.torch.load_safetensors(sys.argv[2] + "/types")
for kind, (_, _, values) in test_weights.SMALL.items():
    own = getattr(torch, capstan._dtypes.TORCH[kind], torch.float32)
    assert loaded[kind].dtype == own, kind
    assert test_weights.equal(loaded[kind].float().flatten().tolist(), values)
assert loaded["BF16"].dtype == torch.bfloat16 and loaded["one"].item() == 1
for kind in test_weights.PLAIN:
    assert loaded[kind].tolist() == [0, 1]
for name, array in capstan.load_safetensors(sys.argv[2] + "/types").items():
    assert name in ("U16", "U32", "U64") or \
        torch.from_numpy(array).shape == loaded[name].shape

# What was loaded is saved with its type, whole or in rows.
rows = torch.full((2, 3), 0.5 + comm.rank, dtype=torch.bfloat16)
capstan.save_checkpoint(sys.argv[3], {
    **loaded, "parameter": torch.nn.Parameter(torch.ones(2)),
    "rows": capstan.Part(rows, 2 * comm.rank, 2 * comm.size)})
again, _ = capstan.torch.load_checkpoint(sys.argv[3])
for name, tensor in loaded.items():
    assert again[name].dtype == tensor.dtype and again[name].shape == tensor.shape
    assert test_weights.equal(again[name].flatten().tolist(), tensor.flatten().tolist())
assert again["parameter"].tolist() == [1, 1]
assert again["rows"].dtype == torch.bfloat16 and again["rows"][-1, 0] == comm.size - 0.5
assert capstan.load_checkpoint(sys.argv[3])[0]["one"] == 1.0

# A model and its optimizer as they are, and both go on as if nothing had been.
torch.manual_seed(1)
model = torch.nn.Sequential(torch.nn.Linear(8, 4), torch.nn.BatchNorm1d(4)).bfloat16()
optimizer = torch.optim.AdamW(model.parameters(), lr=0.1)


def train():
    optimizer.zero_grad()
    model(torch.arange(24.).reshape(3, 8).bfloat16()).square().sum().backward()
    optimizer.step()
    return [parameter.tolist() for parameter in model.parameters()]


train()
capstan.save_checkpoint(sys.argv[3], {
    "model": model.state_dict(), "optimizer": optimizer.state_dict()}, wait=False).wait()
expected = train()
again, _ = capstan.torch.load_checkpoint(sys.argv[3])
model.load_state_dict(again["model"])
optimizer.load_state_dict(again["optimizer"])
assert train() == expected
test_distributed.check(sys.argv[3] + ".dcp", sys.argv[2], *sys.argv[4:])

# By default a tensor a sample.
data = capstan.torch.IterableDataset(sys.argv[1], batch=20)
for tensors in data:
    assert all(t.dtype == torch.uint8 and t.ndim == 1 for t in tensors)
    break
data.close()

# And left at the program's end.
for item in data:
    break
print("ok")
