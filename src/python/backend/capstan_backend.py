# SPDX-License-Identifier: BSD-3-Clause
"""What pip calls to build Capstan: Hatchling, with a hook for the C, and then auditwheel.

auditwheel copies the linked libraries into the wheel, under names that clash with no others
in a process, and gives the wheel its tag. MPI and HDF5 stay the environment's. So do
libfabric and libcurl, which are not linked.
"""
from __future__ import annotations

import platform
import shutil
import sys
import tempfile
from pathlib import Path
from typing import Any

import hatchling.build
from hatchling.builders.hooks.plugin.interface import BuildHookInterface

import capstan_native as native

NOT_BUNDLED = "libmpi*", "libopen-pal*", "libopen-rte*", "libhdf5*", "libfabric*"

build_sdist = hatchling.build.build_sdist


class Hook(BuildHookInterface):
    """Adds the C sources to an sdist, and their programs and libraries to a wheel."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        self.scratch = tempfile.TemporaryDirectory(prefix="capstan-")
        stage = Path(self.scratch.name, "stage")
        if self.target_name == "sdist":
            native.copy_sources(stage / native.SDIST_SOURCES)
        else:
            native.stage(native.build(Path(self.scratch.name, "source")), stage)
            build_data.update(pure_python=False, tag=f"py3-none-linux_{platform.machine()}")
        build_data["force_include"].update({str(path): path.name for path in stage.iterdir()})

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:
        self.scratch.cleanup()


def build_wheel(wheel_directory: str, config_settings: dict[str, Any] | None = None,
                metadata_directory: str | None = None) -> str:
    with tempfile.TemporaryDirectory(prefix="capstan-") as scratch:
        plain = Path(scratch, hatchling.build.build_wheel(scratch))
        repaired = Path(scratch, "repaired")
        native.run(sys.executable, "-m", "auditwheel", "repair", "--wheel-dir", repaired,
                   *(f"--exclude={name}" for name in NOT_BUNDLED), plain)
        wheel, = repaired.iterdir()
        shutil.copy(wheel, wheel_directory)
    return wheel.name
