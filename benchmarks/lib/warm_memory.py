# SPDX-License-Identifier: BSD-3-Clause
"""Keep GIB of free memory backed by the hypervisor, from a line of output to the end of input.

    warm_memory.py GIB

A virtual machine with free page reporting hands free blocks of 2 MiB back to its host. Their next
use then costs several times what any file system does with them, and which job meets such blocks
is chance. Linux takes small free blocks first, and one page that is kept in each MiB keeps them
small. Each line of input warms one more GiB in place of the last one, and is answered by a line.
"""
import mmap
import sys

MIB = 1 << 20


def warm(gib: int) -> mmap.mmap:
    memory = mmap.mmap(-1, gib << 30, mmap.MAP_PRIVATE)
    memory.madvise(mmap.MADV_NOHUGEPAGE)
    memory[::mmap.PAGESIZE] = bytes(len(memory) // mmap.PAGESIZE)
    for offset in range(0, len(memory), MIB):
        memory.madvise(mmap.MADV_DONTNEED, offset + mmap.PAGESIZE, MIB - mmap.PAGESIZE)
    print("warm", flush=True)
    return memory


first = warm(int(sys.argv[1]))
while sys.stdin.readline():
    last = warm(1)
