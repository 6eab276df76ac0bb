# SPDX-License-Identifier: BSD-3-Clause
"""fsspec's own tests for file systems, for pytest. Run by test_python.sh where fsspec
has them, as it does since 2023.5."""
from __future__ import annotations

import secrets
from typing import Iterator

import pytest
from fsspec.tests import abstract

import capstan.fsspec


class Fixtures(abstract.AbstractFixtures):
    @pytest.fixture
    def fs(self) -> capstan.fsspec.FileSystem:
        return capstan.fsspec.FileSystem()

    @pytest.fixture
    def fs_path(self, fs: capstan.fsspec.FileSystem) -> Iterator[str]:
        path = "/fsspec-" + secrets.token_hex(4)
        fs.mkdir(path)
        yield path
        fs.rm(path, recursive=True)


for name in "Copy", "Get", "Put", "Open", "Pipe":
    if hasattr(abstract, f"Abstract{name}Tests"):
        globals()["Test" + name] = type(
            "Test" + name, (getattr(abstract, f"Abstract{name}Tests"), Fixtures), {})
