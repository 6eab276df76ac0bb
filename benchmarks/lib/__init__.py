# SPDX-License-Identifier: BSD-3-Clause
"""Modules that the benchmarks import, and the programs that they start. See ../README."""
