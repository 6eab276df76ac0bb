# SPDX-License-Identifier: BSD-3-Clause
"""make_foreign.py DIRECTORY: datasets npy, mds and megatron in it, of 150 samples each,
and for each the list of files that have its samples, bytes by bytes; tokens, too, which
are sequences of 30 across megatron's documents."""
import json
import os
import random
import struct
import sys

import numpy

COUNT, TOKENS = 150, 30
top = sys.argv[1]
random.seed(8)


def keep(name, samples):
    """Each sample as a file, and their list."""
    os.makedirs(f"{top}/samples/{name}")
    with open(f"{top}/list.{name}", "w") as names:
        for i, data in enumerate(samples):
            path = f"{top}/samples/{name}/{i}"
            with open(path, "wb") as file:
                file.write(data)
            names.write(path + "\n")


def make(name):
    os.mkdir(f"{top}/{name}")
    return f"{top}/{name}/"


rows = numpy.frombuffer(random.randbytes(COUNT * 60), "<u4").reshape(COUNT, 3, 5)
path = make("npy")
numpy.save(path + "a.npy", rows[:60])
numpy.save(path + "b.npy", rows[60:])
keep("npy", [row.tobytes() for row in rows])

samples = [struct.pack("<Iq", i * 7 % 90, i) + random.randbytes(i * 7 % 90)
           for i in range(COUNT)]
config = json.dumps({"column_encodings": ["bytes", "int"], "column_names": ["b", "n"],
                     "column_sizes": [None, 8], "compression": None, "format": "mds",
                     "hashes": [], "size_limit": 1 << 26, "version": 2}).encode()
path = make("mds")
for shard in range(3):
    part = samples[shard * 50:shard * 50 + 50]
    ends = numpy.cumsum([4 + 4 * (len(part) + 1) + len(config), *map(len, part)])
    with open(f"{path}shard.{shard:05}.mds", "wb") as file:
        file.write(struct.pack("<I", len(part)) + ends.astype("<u4").tobytes() + config +
                   b"".join(part))
keep("mds", samples)

lengths = [random.randrange(1, 70) for _ in range(COUNT)]
ends = numpy.cumsum([0, *lengths])
tokens = numpy.frombuffer(random.randbytes(2 * int(ends[-1])), "<u2")
path = make("megatron")
tokens.tofile(path + "t.bin")
with open(path + "t.idx", "wb") as file:
    file.write(b"MMIDIDX\0\0" + struct.pack("<QBQQ", 1, 8, COUNT, COUNT + 1) +
               numpy.array(lengths, "<i4").tobytes() +
               (ends[:-1] * 2).astype("<i8").tobytes() +
               numpy.arange(COUNT + 1, dtype="<i8").tobytes())
keep("megatron", [tokens[a:b].tobytes() for a, b in zip(ends, ends[1:])])
keep("tokens", [tokens[i:i + TOKENS + 1].tobytes()
                for i in range(0, len(tokens) - TOKENS, TOKENS)])
