# SPDX-License-Identifier: BSD-3-Clause
"""Data as people have them, read as other tools read them. Run by test_formats.sh:

    test_formats.py make DIRECTORY CAPSTAN    files, their indexes, what is expected
    test_formats.py check DIRECTORY [COPY]    with any number of ranks, under mpirun;
                                              the data from a copy of the directory
"""
import gzip
import io
import lzma
import os
import pickle
import random
import shutil
import struct
import subprocess
import sys
import tarfile

import numpy

import foreign_files

try:
    import h5py
except ImportError:
    h5py = None
    print("left out: HDF5, without h5py")

random.seed(24)
cases = []


def case(function):
    cases.append(function)
    return function


def typed(*options):
    """Samples are compared by their value, not by their bytes."""
    def take(function):
        function.options = options
        cases.append(function)
        return function
    return take


def write_tar(path, members, mode="w"):
    """Members are (name, bytes), or (name, target) for a hard link."""
    with tarfile.open(path, mode, format=tarfile.GNU_FORMAT) as archive:
        for name, data in members:
            info = tarfile.TarInfo(name)
            if isinstance(data, str):
                info.type, info.linkname, data = tarfile.LNKTYPE, data, b""
            info.size = len(data)
            archive.addfile(info, io.BytesIO(data))


def pictures(first, last, *extensions):
    """{"png": ..., "txt": ...} for each number."""
    return [{extension: random.randbytes(random.randrange(1, 3000))
             for extension in extensions} for _ in range(first, last)]


def members(samples, first=0, directory="", key="{:04}"):
    return [(directory + key.format(first + i) + "." + extension, data)
            for i, sample in enumerate(samples)
            for extension, data in sample.items()]


@case
def names(path):
    """Hidden files, names without extension and __x__ are no fields."""
    samples = pictures(0, 30, "png", "seg.png", "txt")
    found = members(samples, directory="v1.2/day/")
    some = [("v1.2/day/.DS_Store", b"x"), ("v1.2/day/LICENSE", b"x"),
            ("__info__/a.txt", b"x"), ("__all__", b"x"), (".hidden.png", b"x"),
            ("v1.2/day/._0001.png", b"x" * 4096)]
    left_out = 0
    for i in range(len(found), 0, -3):
        found.insert(i, random.choice(some))
        left_out += 1
    write_tar(path + "/a.tar", found)
    return samples, f"left out {left_out} members"


@case
def upper_case(path):
    samples = pictures(0, 8, "Png", "TXT", "txt")
    write_tar(path + "/a.tar", members(samples))
    return [{"png": s["Png"], "TXT": s["TXT"], "txt": s["txt"]}
            for s in samples], ""


def write_sparse(path, runs, size):
    with open(path, "wb") as file:
        for offset, length in runs:
            file.seek(offset)
            file.write(random.randbytes(length))
        file.truncate(size)
    with open(path, "rb") as file:
        return file.read()


def sparse_files(path):
    samples = []
    runs = [[(0, 100)], [(70000, 9)], [(i << 16, 4096) for i in range(1, 40)], [],
            [(i << 15, 5) for i in range(0, 6, 2)]]
    os.mkdir(path + "/from")
    for i, run in enumerate(runs):
        samples.append({
            "npy": write_sparse(f"{path}/from/{i:03}.npy", run, 2700001 + i),
            "txt": write_sparse(f"{path}/from/{i:03}.txt", [(0, 10 + i)], 10 + i)})
    return samples, sorted(os.listdir(path + "/from"))


def sparse(*options, program="tar"):
    def make(path):
        samples, files = sparse_files(path)
        os.link(path + "/from/001.npy", path + "/from/001.z.npy")
        samples[1]["z.npy"] = samples[1]["npy"]
        files = sorted(os.listdir(path + "/from"))
        subprocess.run([program, *options, "-cf", path + "/a.tar", "-C",
                        path + "/from", *files], check=True)
        shutil.rmtree(path + "/from")
        if os.path.getsize(path + "/a.tar") > 2 << 20:
            print(f"{path}: this file system has no holes")
        return samples, ""
    make.__name__ = "sparse" + "".join(options).replace("/", "")
    cases.append(make)


sparse("-S", "--format=gnu")
for version in "0.0", "0.1", "1.0":
    sparse("-S", "--format=posix", "--sparse-version=" + version)
if shutil.which("bsdtar"):
    sparse("--format=pax", program="bsdtar")
else:
    print("left out: sparse files of bsdtar, which is not installed")


@case
def hard_links(path):
    """Also to what is no field itself, and within one sample."""
    left = pictures(0, 12, "png")
    store = [(f"store/{i:02x}", s["png"]) for i, s in enumerate(left)]
    links = []
    for i, (name, _) in enumerate(store):
        links += [(f"{i:03}.a.png", name), (f"{i:03}.b.png", name),
                  (f"{i:03}.txt", b"%d" % i)]
    write_tar(path + "/a.tar", store + links)
    return [{"a.png": s["png"], "b.png": s["png"], "txt": b"%d" % i}
            for i, s in enumerate(left)], "left out 12 members"


@case
def replaced_links(path):
    """Hard links of one sample that ordinary files take the place of."""
    data = random.randbytes(100)
    names = [f"v1.5_{i:03}.cls" for i in range(400)]
    write_tar(path + "/a.tar", [("store", data)] + [(n, "store") for n in names])
    write_tar(path + "/a.tar", [(n, n.encode()) for n in names], "a")
    return [{n[3:]: n.encode() for n in names}], "400 members were stored more"


@case
def directory_order(path):
    samples = pictures(0, 50, "png", "txt")
    found = members(samples)
    random.shuffle(found)
    write_tar(path + "/a.tar", found)
    order = list(dict.fromkeys(int(name[:4]) for name, _ in found))
    return [samples[i] for i in order], "put together "


@case
def torn(path):
    """Shards that were cut within a sample, and whose numbers begin anew."""
    samples = pictures(0, 20, "png", "txt")
    found = members(samples)
    write_tar(path + "/a.tar", found[:21])
    write_tar(path + "/b.tar", found[21:] + members(samples[:4]))
    return (samples[:10] + [{"png": samples[10]["png"]}, {"txt": samples[10]["txt"]}] +
            samples[11:] + samples[:4]), "1 samples have a key that a sample in another"


@case
def joined(path):
    """By cat: more samples, others whose numbers begin anew, and labels apart."""
    a, b, c = (pictures(0, n, "png", "txt") for n in (5, 7, 3))
    labels = [{"cls": b"%d" % i} for i in range(7)]
    for name, found in (("1", members(a)), ("2", members(b, 5)),
                        ("3", members(labels, 5)), ("4", members(c))):
        write_tar(path + "/" + name, found)
    with open(path + "/a.tar", "wb") as out:
        for name in "1234":
            with open(path + "/" + name, "rb") as file:
                out.write(file.read())
            os.remove(path + "/" + name)
        out.write(b"\0" * 4096 + b"what tar does not look at")
    return a + [{**s, **t} for s, t in zip(b, labels)] + c, \
        "3 samples have the key of an earlier one"


@case
def stored_again(path):
    samples = pictures(0, 9, "png", "txt")
    write_tar(path + "/a.tar", members(samples))
    samples[3]["txt"] = b"better"
    write_tar(path + "/a.tar", [("0003.txt", b"better")], "a")
    return samples, "1 members were stored more than once"


def crc32c(data):
    crc = 0xffffffff
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x82f63b78 if crc & 1 else 0)
    return crc ^ 0xffffffff


def record(data):
    def masked(part):
        crc = crc32c(part)
        return struct.pack("<I", ((crc >> 15 | crc << 17) + 0xa282ead8) & 0xffffffff)
    head = struct.pack("<Q", len(data))
    return head + masked(head) + data + masked(data)


@case
def tfrecords(path):
    """By their contents; some records are empty, and so is a file."""
    samples = []
    for shard in range(3):
        part = [b"%d" % i * (i * 3 % 7) for i in range(shard * 10)]
        with open(f"{path}/val-{shard:05}-of-00003", "wb") as file:
            file.write(b"".join(map(record, part)))
        samples += part
    return samples, "left out: val-00000-of-00003: empty"


@case
def nothing_but_empty(path):
    with open(path + "/a.tfrecord", "wb") as file:
        file.write(record(b"") * 40)
    return [b""] * 40, ""


@typed()
def arrays(path):
    """In the directory's directories, for it has no data itself."""
    rng = numpy.random.default_rng(7)
    wholes = [rng.random((n, 3, 5)).astype(">f4") for n in (20, 1, 0, 13)]
    for i, whole in enumerate(wholes):
        os.makedirs(f"{path}/{i % 2}/deep", exist_ok=True)
        numpy.save(f"{path}/{i % 2}/deep/{i}.npy", whole)
    return [row for i in (0, 2, 1, 3) for row in wholes[i]], ""


@typed()
def by_columns(path):
    """In Fortran's order, as pandas gives a table."""
    whole = numpy.arange(40 * 6, dtype="f4").reshape(40, 2, 3)
    numpy.save(path + "/a.npy", numpy.asfortranarray(whole))
    return list(whole), "stored column by column"


@typed()
def structures(path):
    """Fields of one sample with holes between them; also what one number is."""
    kind = numpy.dtype([("x", "<i4"), ("s", "S5"), ("at", "<f8", (2,)),
                        ("in", [("a", "<u2"), ("t", "<M8[ns]")])], align=True)
    whole = numpy.zeros(40, kind)
    whole["x"], whole["at"] = range(40), numpy.arange(80).reshape(40, 2) / 7
    whole["s"], whole["in"]["a"] = [b"%d" % i for i in range(40)], range(40)
    with open(path + "/a.npy", "wb") as file:
        numpy.lib.format.write_array(file, whole, (2, 0))
    return list(whole), ""


@typed("--type", "u1,4,6", "--header-size", "16")
def behind_a_header(path):
    """As the digits of MNIST."""
    images = numpy.random.default_rng(1).integers(0, 256, (30, 4, 6), "u1")
    for i in 0, 1:
        write(f"{path}/images-{i}-idx3-ubyte", struct.pack(">4I", 0x803, 15, 4, 6) +
              images[i * 15:i * 15 + 15].tobytes())
    return list(images), ""


@typed()
def columns(path):
    foreign_files.write(foreign_files.MDS, path)
    return [{"image": (2, 2, (i, 2 * i, 3 * i)), "label": i - 3, "text": f"höhe {i}",
             "tokens": numpy.arange(i + 1, dtype="u2") * 257,
             "score": numpy.float32(i / 4)} for i in range(6)], ""


def documents_of(lengths):
    ends = numpy.cumsum([0, *lengths])
    return [numpy.arange(a, b, dtype="u2") * 7 for a, b in zip(ends, ends[1:])]


@typed()
def documents(path):
    """Of one sequence or of several."""
    foreign_files.write(foreign_files.MEGATRON, path)
    return documents_of([3, 5, 2, 8]), ""


@typed("--tokens", "4")
def sequences(path):
    foreign_files.write(foreign_files.MEGATRON, path)
    return [numpy.arange(i, i + 5, dtype="u2") * 7 for i in range(0, 16, 4)], ""


@typed("--tokens", "100")
def sequences_of_arrays(path):
    """Many, and a batch reads some that lie side by side."""
    wholes = [numpy.arange(n, dtype="i4") * 3 for n in (5001, 4000, 100, 101)]
    for i, whole in enumerate(wholes):
        numpy.save(f"{path}/{i}.npy", whole)
    return [whole[i:i + 101] for whole in wholes
            for i in range(0, len(whole) - 100, 100)], ""


def hdf5(name, whole, **options):
    """Written by h5py, and compared with what that reads."""
    def make(path):
        parts = whole[:11], whole[11:]
        for i, part in enumerate(parts):
            with h5py.File(f"{path}/{i}.h5", "w") as file:
                file.create_dataset("in/rows", data=part, **options)
        return [row for i in (0, 1) for row in h5py.File(f"{path}/{i}.h5")["in/rows"][:]], \
            "indexed 20 rows in 2 files"
    make.__name__ = "hdf5_" + name
    make.options = "/in/rows", "0.h5", "1.h5"
    if h5py is not None:
        cases.append(make)


hdf5("pictures", numpy.arange(20 * 6, dtype=">i2").reshape(20, 2, 3))
hdf5("complex", numpy.arange(20) * (1 + 2j))
hdf5("packed", numpy.arange(20 * 500).reshape(20, 500) % 7 == 0, compression="gzip")
hdf5("structures", numpy.array(
    [(i, b"x" * i, [i, 2 * i]) for i in range(20)],
    numpy.dtype([("a", "u1"), ("b", "S20"), ("c", "<f8", (2,))], align=True)))


@typed("--keep", "test $(wc -c) -gt 6", "--jobs", "3")
def long_documents(path):
    foreign_files.write(foreign_files.MEGATRON, path)
    return documents_of([3, 5, 2, 8])[1::2], "left out 2 samples, 10 bytes"


def write(path, data):
    with open(path, "wb") as file:
        file.write(data)


def check_messages(path, capstan):
    """What is no data, or cannot be read in parts, is told by name."""
    os.mkdir(path)
    write_tar(path + "/a.tar", members(pictures(0, 3, "png")))
    with open(path + "/a.tar", "rb") as file:
        tar = file.read()
    write(path + "/b.tar.gz", gzip.compress(tar))
    write(path + "/notes", b"some words")
    for i in range(9):
        write(f"{path}/{i}.txt", b"")
    run = subprocess.run([capstan, "index", path], capture_output=True, text=True)
    assert run.returncode == 0 and "indexed 3 samples" in run.stdout, run
    for text in ("b.tar.gz: compressed by gzip", "notes: not tar",
                 "0.txt, 1.txt, 2.txt, 3.txt, 4.txt and 4 more: empty"):
        assert "left out: " + text in run.stderr, run.stderr
    write(path + "/c.tar", lzma.compress(tar))
    for names, text in (([], "c.tar: compressed by xz"),
                        (["b.tar.gz"], "b.tar.gz: compressed by gzip"),
                        (["notes"], "no tar or TFRecord files")):
        run = subprocess.run([capstan, "index", path, *names], capture_output=True,
                             text=True)
        assert run.returncode == 1 and text in run.stderr, run.stderr


def packed(path):
    """{name: bytes} of all shards."""
    found = {}
    for name in sorted(os.listdir(path)):
        if name.endswith(".tar"):
            with tarfile.open(os.path.join(path, name)) as archive:
                found.update((member.name, archive.extractfile(member).read())
                             for member in archive)
    return found


def check_filters(path, capstan):
    """Samples are judged and changed before they are stored, in their order."""
    import capstan as module

    files = {f"{i % 3}/{i:03}.{extension}": data for i in range(60) for extension, data in
             (("txt", b"%d\n" % i * 99), ("cls", b"%d" % (i % 3)))}
    for name, data in files.items():
        os.makedirs(os.path.dirname(f"{path}/tree/{name}"), exist_ok=True)
        write(f"{path}/tree/{name}", data)

    def pack(*options, status=0):
        run = subprocess.run([capstan, "pack", *options, path + "/tree", path + "/out"],
                             capture_output=True, text=True)
        assert run.returncode == status, run
        return run.stdout + run.stderr

    kept = {name: data.replace(b"7", b"x") if name.endswith("txt") else data
            for name, data in files.items() if "7" in name}
    said = pack("--field", "txt", "--keep", "grep -q 7", "--map", "tr 7 x")
    assert packed(path + "/out") == kept
    left = sum(len(data) for name, data in files.items() if "7" not in name)
    assert f"left out {60 - len(kept) // 2} samples, {left} bytes" in said, said
    assert "were done before" not in pack("--field", "txt", "--keep", "grep -q 8")
    assert "left out 60 samples, 60 bytes, for which --map failed" in \
        pack("--format", "raw", "--map", "case $CAPSTAN_SAMPLE in *.cls) exit 1; esac; cat")
    assert "say by --field" in pack("--keep", "true", status=1)
    assert "cannot be run: status 127" in \
        pack("--field", "txt", "--keep", "no-such-program", status=1)
    assert "died of signal 9" in pack("--field", "txt", "--map", "kill -9 $$", status=1)

    def change(sample):
        return {"txt": sample["txt"].replace(b"7", b"x"), "cls": sample["cls"]}

    module.pack(path + "/tree", path + "/python", lambda sample: b"7" in sample["txt"],
                change, jobs=3, shards=2, program=capstan)
    assert packed(path + "/python") == kept
    try:
        module.pack(path + "/tree", path + "/python", lambda sample: sample["jpg"],
                    program=capstan)
        raise AssertionError("packed, though a function failed")
    except module.Error:
        pass


def change_after_index(path, capstan):
    """One has more, one is shorter, one has other bytes."""
    for name in "more", "less", "other":
        os.makedirs(f"{path}/{name}")
        shard = f"{path}/{name}/a.tar"
        samples = [{"txt": b"%d" % i * 600} for i in range(9)]
        write_tar(shard, members(samples))
        subprocess.run([capstan, "index", f"{path}/{name}"], check=True,
                       stdout=subprocess.DEVNULL)
        if name == "more":
            write_tar(shard, members(samples, 9), "a")
        elif name == "less":
            write_tar(shard, members(samples[:2]))
        else:
            write_tar(shard, members(samples[::-1]))


def make(directory, capstan):
    check_messages(directory + "/messages", capstan)
    check_filters(directory + "/filters", capstan)
    change_after_index(directory + "/changed", capstan)
    expected = {}
    for function in cases:
        path = os.path.join(directory, function.__name__)
        os.mkdir(path)
        samples, said = function(path)
        options = getattr(function, "options", ())
        command = [capstan, "index", *options, path]
        if function.__name__.startswith("hdf5"):
            command = [capstan + "/../../loader/capstan-index-hdf5", path, *options]
            if not os.path.exists(os.path.normpath(command[0])):
                continue
        command[0] = os.path.normpath(command[0])
        run = subprocess.run(command, capture_output=True, text=True)
        output = run.stdout + run.stderr
        assert run.returncode == 0 and said in output, f"{path}: {output}"
        assert said or output.count("\n") == 1, f"{path}: {output}"
        expected[function.__name__] = samples, hasattr(function, "options")
    with open(directory + "/expected", "wb") as file:
        pickle.dump(expected, file)


def is_same(value, expected):
    if isinstance(expected, dict):
        return value.keys() == expected.keys() and \
            all(is_same(value[key], expected[key]) for key in expected)
    if isinstance(expected, tuple):  # a picture of one colour
        width, height, colour = expected
        return value.size == (width, height) and \
            value.getcolors() == [(width * height, colour)]
    if isinstance(expected, (numpy.ndarray, numpy.generic)):
        return value.dtype.newbyteorder("=") == expected.dtype.newbyteorder("=") and \
            numpy.array_equal(value, expected)
    return type(value) is type(expected) and value == expected


def take(sample, is_typed, like):
    if is_typed:
        return sample.value
    if isinstance(like, bytes):
        return bytes(sample)
    return {name: bytes(data) for name, data in sample.fields().items()}


def check(directory, copy=None):
    from mpi4py import MPI
    import capstan

    with open(directory + "/expected", "rb") as file:
        expected = pickle.load(file)
    directory = copy or directory
    for name, (samples, is_typed) in expected.items():
        for options in ({"batch": 16}, {"batch": 1}, {"batch": 9, "independent": True},
                        {"batch": 7, "progress": "caller"})[2 * is_typed:]:
            found = {}
            with capstan.Dataset(os.path.join(directory, name), tail="short", seed=3,
                                 **options) as data:
                assert len(data) == len(samples), (name, len(data), len(samples))
                for batch in data:
                    for sample in batch:
                        found[sample.number] = take(sample, is_typed, samples[0])
            for number, sample in found.items():
                assert is_same(sample, samples[number]), (name, options, number)
            count = MPI.COMM_WORLD.allreduce(len(found))
            assert count == len(samples), (name, options, count)

    for name in "less", "more", "other":
        try:
            with capstan.Dataset(f"{directory}/changed/{name}", batch=9) as data:
                next(data)
            raise AssertionError("read as if nothing had changed")
        except capstan.Error as error:
            assert "changed after it was indexed" in str(error), error
            assert "capstan index" in str(error), error


if sys.argv[1] == "make":
    make(*sys.argv[2:])
else:
    check(*sys.argv[2:])
