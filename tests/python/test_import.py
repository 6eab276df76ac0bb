# SPDX-License-Identifier: BSD-3-Clause
"""`import capstan` replaces these names of other modules, and no others: test_import.py NAME..."""
import os
import pickle
import sys

from mpi4py import MPI  # noqa: F401

before = {name: dict(vars(module)) for name, module in sys.modules.items() if name != "__main__"}
from capstan import *  # noqa: E402, F401, F403

replaced = {f"{module}.{name}" for module, names in before.items() for name, value in names.items()
            if callable(value) and vars(sys.modules[module]).get(name) is not value}
assert replaced == set(sys.argv[1:]), replaced


class Accessor:
    mkdir = os.mkdir


Accessor().mkdir("made")
os.rmdir("made")
assert pickle.loads(pickle.dumps(os.mkdir)) is os.mkdir and os.mkdir in os.supports_dir_fd
