# SPDX-License-Identifier: BSD-3-Clause
# The training loops of README (Python) and doc/datasets.md (C) run as they stand there:
# each is put behind what it says it needs, and run by 2 ranks on a cluster; that in Python
# also by ranks that MPI did not start.
. "$top_srcdir/tests/cluster/lib.sh"
. "$top_srcdir/tests/loader/lib.sh"

example doc/datasets.md "Loading in C" >"$work/loop.c"
example README Programs 2 >"$work/loop.py"
for file in loop.c loop.py; do
    [ "$(grep -c . "$work/$file")" -ge 8 ] || fail "the manual has no $file"
done

make_pictures 600 || fail "no data" # two batches of 256 are an epoch
cluster_up --servers 1 --targets 2
(cd "$work" && "$capstan" pack images capstan:/images) || fail "pack"
"$capstan" put "$work/model" / || fail "put"

cat >"$work/readme.c" <<'END'
#include <capstan/loader.h>
#include <errno.h>
#include <stdio.h>

static unsigned long samples;

static void train(const void *data, size_t length)
{
    samples += data != NULL && length > 64;
}

int main(int argc, char **argv)
{
    int rc, provided;

    MPI_Init_thread(&argc, &argv, MPI_THREAD_MULTIPLE, &provided);
    {
#include "loop.c"
    }
    MPI_Allreduce(MPI_IN_PLACE, &samples, 1, MPI_UNSIGNED_LONG, MPI_SUM,
                  MPI_COMM_WORLD);
    printf("%lu samples\n", samples);
    MPI_Finalize();
    return rc == -ENODATA && samples == 10 * 600 ? 0 : 1;
}
END
libs=$top_builddir/src/loader/.libs
[ -e "$libs/libcapstan_loader.so" ] || skip "the loader is built without sharing"
"$MPICC" -std=c11 -Wall -Werror -I"$top_srcdir/include" -I"$work" \
    "$work/readme.c" -o "$work/readme" -L"$libs" -Wl,-rpath,"$libs" \
    -lcapstan_loader || fail "the loop in C does not compile"
mpi 2 "$work/readme" || fail "the loop in C does not run"
echo "ok: C"

find_python torch PIL || skip "README's Python: $python_lacks; the loop in C is good"
cat >"$work/readme.py" <<'END'
import os, sys, warnings
import numpy
import torch

rank, ranks = (int(os.environ.get(own, os.environ.get(mpi, ""))) for own, mpi in (
    ("RANK", "OMPI_COMM_WORLD_RANK"), ("WORLD_SIZE", "OMPI_COMM_WORLD_SIZE")))
torch.distributed.init_process_group("gloo", f"file://{sys.argv[2]}", rank=rank,
                                     world_size=ranks)
warnings.filterwarnings("ignore", message="This DataLoader will create")
model = torch.nn.Linear(64, 10)
samples = torch.zeros(1)


def transform(picture):
    return torch.from_numpy(numpy.array(picture)[:, :, 0].flatten())


def train(images, labels):
    assert images.shape == (len(labels), 64) and torch.equal(images[:, 0].long(), labels)
    torch.nn.functional.cross_entropy(model(images.float()), labels).backward()
    samples.add_(len(labels))


exec(open(sys.argv[1]).read())
assert torch.equal(model.weight.flatten(), torch.arange(640.0))
assert data.classes == [f"class{i}" for i in range(10)]
if rank == 0:  # the same tree as it lies
    files = capstan.torch.Dataset("images")
    assert files.classes == data.classes and len(files) == 600
    assert (files[-1].name, files[-1].label) == ("class9/0599.pgm", 9)
    assert capstan.torch.ImageFolder("images")[60][0].tobytes()[0] == 1
torch.distributed.all_reduce(samples)
assert samples.item() == 10 * 600, samples
END
cd "$work" && "$capstan" index --format raw images || fail "index"
mpi 2 "$python" "$work/readme.py" "$work/loop.py" "$work/meeting" ||
    fail "README's Python does not run"
WORLD_SIZE=2 RANK=0 "$python" "$work/readme.py" "$work/loop.py" "$work/another" &
WORLD_SIZE=2 RANK=1 timeout 300 "$python" "$work/readme.py" "$work/loop.py" \
    "$work/another" && wait $! || fail "README's Python does not run without mpirun"
echo "ok: Python"
