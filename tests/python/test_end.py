# SPDX-License-Identifier: BSD-3-Clause
"""The last rank ends as HOW says, the others go on: test_end.py DATASET HOW."""
import sys
import threading

from mpi4py import MPI

import capstan

comm = MPI.COMM_WORLD
is_last = comm.rank == comm.size - 1
how = sys.argv[2] if is_last else ""

if how == "before":
    raise KeyError("before the first batch")
if how == "hook":
    sys.excepthook = lambda kind, value, where: print("hooked:", value,
                                                      file=sys.stderr)
with capstan.Dataset(sys.argv[1], batch=16, epochs=2) as data:
    for batch in data:
        if batch.step == 2 and how in ("middle", "hook"):
            raise KeyError("in the middle")
        if batch.step == 2 and how == "exit":
            sys.exit(3)
        if batch.step == 2 and how == "raise":
            raise SystemExit(3)
        if sys.argv[2] == "raise":
            comm.Barrier()  # as for gradients: the others do not reach the loader again
        if batch.step == 2 and how == "quit":
            quit("a reason")
        if batch.step == 2 and how == "interrupt":
            raise KeyboardInterrupt
        if batch.step == 2 and how == "thread":
            threading.Thread(target=threading.Event().wait).start()
            raise KeyError("beside a thread that waits")
        if how == "caught" and batch.step == 1:
            thread = threading.Thread(target=sys.exit)  # that thread alone
            thread.start()
            thread.join()
        if how == "caught":
            try:
                sys.exit(1) if batch.step % 2 else {}["caught"]
            except (KeyError, SystemExit):
                pass
comm.Barrier()
if how == "after":
    raise KeyError("after the last batch")
if comm.size > 1:
    comm.recv() if sys.argv[2] == "after" else comm.Barrier()
print("went on to the end")
