# SPDX-License-Identifier: BSD-3-Clause
"""Models in safetensors files: run by test_python.sh.

    test_weights.py make DIR      write them
    test_weights.py check DIR     load them, on any number of ranks

DIR/types has every type; DIR/large a model in three files; DIR/one one in a file;
DIR/large/*.json are also indexes that are wrong.
"""
import errno
import json
import os
import struct
import sys
import warnings

NAN, INF = float("nan"), float("inf")

# Type: the bits of five values, their bytes, the values.
SMALL = {
    "BF16": ([0x3fc0, 0xc049, 0x7f80, 0x7fc0, 0x0001], 2,
             [1.5, -3.140625, INF, NAN, 2.0 ** -133]),
    "F8_E4M3": ([0x3c, 0xfe, 0x7f, 0x01, 0x08], 1,
                [1.5, -448.0, NAN, 2.0 ** -9, 2.0 ** -6]),
    "F8_E5M2": ([0x3e, 0xfb, 0x7c, 0x7d, 0x01], 1,
                [1.5, -57344.0, INF, NAN, 2.0 ** -16]),
    "F8_E8M0": ([0x7f, 0x80, 0x00, 0xff, 0xfe], 1,
                [1.0, 2.0, 2.0 ** -127, NAN, 2.0 ** 127]),
    "F8_E4M3FNUZ": ([0x44, 0xff, 0x80, 0x01, 0x08], 1,
                    [1.5, -240.0, NAN, 2.0 ** -10, 2.0 ** -7]),
    "F8_E5M2FNUZ": ([0x42, 0xff, 0x80, 0x01, 0x04], 1,
                    [1.5, -57344.0, NAN, 2.0 ** -17, 2.0 ** -15]),
}
PLAIN = {"F64": "d", "F32": "f", "F16": "e", "I64": "q", "I32": "i", "I16": "h",
         "I8": "b", "U64": "Q", "U32": "I", "U16": "H", "U8": "B", "BOOL": "?"}
LARGE = {f"layer.{i}/weight": i for i in range(7)}


def write(path, tensors):
    """{name: (type, shape, bytes)}"""
    header, data = {"__metadata__": {"format": "pt"}}, b""
    for name, (kind, shape, raw) in tensors.items():
        header[name] = {"dtype": kind, "shape": shape,
                        "data_offsets": [len(data), len(data) + len(raw)]}
        data += raw
    header = json.dumps(header).encode()
    with open(path, "wb") as file:
        file.write(struct.pack("<Q", len(header)) + header + data)


def write_index(path, places):
    with open(path, "w", encoding="utf-8") as file:
        json.dump({"metadata": {"total_size": 1}, "weight_map": places}, file)


def make(directory):
    os.makedirs(directory + "/large/more")
    os.makedirs(directory + "/one")
    os.makedirs(directory + "/none")
    tensors = {kind: (kind, [5, 1], b"".join(n.to_bytes(size, "little") for n in bits))
               for kind, (bits, size, _) in SMALL.items()}
    tensors["one"] = "BF16", [], b"\x80\x3f"
    tensors["six"] = "F6_E2M3", [8], bytes(6)
    tensors["later"] = "F3_OF_A_LATER_YEAR", [8], bytes(3)
    for kind, code in PLAIN.items():
        tensors[kind] = kind, [2], struct.pack(f"<2{code}", 0, 1)
    write(directory + "/types", tensors)
    write(directory + "/one/model.safetensors", {"w": ("F32", [1], bytes(4))})

    shards = ["a.safetensors", "b.safetensors", "more/c.safetensors"]
    places = {name: shards[i % 3] for name, i in LARGE.items()}
    for shard in shards:
        write(f"{directory}/large/{shard}",
              {name: ("BF16", [1000, 100], struct.pack("<H", i) * 100000)
               for name, i in LARGE.items() if places[name] == shard})
    index = directory + "/large/model.safetensors.index.json"
    write_index(index, places)
    write_index(directory + "/large/missing.json",
                places | {"x": "not-there.safetensors"})
    write_index(directory + "/large/nowhere.json", places | {"x": shards[0]})
    write_index(directory + "/large/outside.json",
                places | {"x": "../one/model.safetensors"})
    write_index(directory + "/large/absolute.json", places | {"x": "/etc/passwd"})
    write_index(directory + "/large/odd.json", ["x"])


def equal(values, expected):
    return all(a == b or a != a and b != b for a, b in zip(values, expected))


def check(directory):
    import numpy
    from mpi4py import MPI

    import capstan

    comm = MPI.COMM_WORLD

    def refuses(code, path, *parts):
        try:
            capstan.load_safetensors(directory + path)
        except capstan.Error as error:
            assert error.code == code and all(p in str(error) for p in parts), error
            assert set(comm.allgather(str(error))) == {str(error)}
            return
        raise AssertionError(f"{path} was loaded")

    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        loaded = capstan.load_safetensors(directory + "/types")
        bits = capstan.load_safetensors(directory + "/types", bits=True)
    assert len(caught) == (2 if comm.rank == 0 else 0)
    for kind, (patterns, _, values) in SMALL.items():
        assert loaded[kind].dtype == numpy.float32 and loaded[kind].shape == (5, 1)
        assert equal(loaded[kind].flatten().tolist(), values), kind
        assert bits[kind].flatten().tolist() == patterns
    for kind in PLAIN:
        assert loaded[kind].tolist() == [0, 1]
    assert isinstance(loaded["one"], numpy.ndarray) and loaded["one"] == 1
    for name, kind in ("six", "F6_E2M3"), ("later", "F3_OF_A_LATER_YEAR"):
        assert name not in loaded
        try:
            loaded[name]
        except capstan.Error as error:
            assert name in str(error) and kind in str(error)
        else:
            raise AssertionError("a type that is not known was read")
    with capstan.SafeTensors(directory + "/types") as file:
        assert file.type("BF16") == "BF16" and file.dtype("BF16") == numpy.float32
        assert equal(file.read("BF16", 1, 3).flatten().tolist(), [-3.140625, INF])
        assert file.type("six") == "F6_E2M3"

    for path in "/large", "/large/model.safetensors.index.json":
        loaded = capstan.load_safetensors(directory + path, bits=True)
        assert sorted(loaded) == sorted(LARGE)
        assert all((loaded[name] == i).all() for name, i in LARGE.items())
    assert list(capstan.load_safetensors(directory + "/one")) == ["w"]
    refuses(-errno.ENOENT, "/none", "model.safetensors")
    refuses(-errno.ENOENT, "/nothing", "nothing")
    refuses(-errno.ENOENT, "/large/missing.json", "1 of 4", "not-there.safetensors")
    refuses(-errno.EPROTO, "/large/nowhere.json", "tensor x", "a.safetensors")
    refuses(-errno.EPROTO, "/large/outside.json", "../one/model.safetensors")
    refuses(-errno.EPROTO, "/large/absolute.json", "/etc/passwd")
    refuses(-errno.EPROTO, "/large/odd.json", "not an index")
    print("ok")


if __name__ == "__main__":
    {"make": make, "check": check}[sys.argv[1]](sys.argv[2])
