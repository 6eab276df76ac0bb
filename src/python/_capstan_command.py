# SPDX-License-Identifier: BSD-3-Clause
"""The wheel's `capstan` on PATH: it becomes the program that lies in the package.

This module is outside the package, so that no command waits for the package's import.
"""
import os
import signal
import sys


def main() -> None:
    program = os.path.join(os.path.dirname(__file__), "capstan", "bin", "capstan")
    # Python ignores these, which the command and a job's programs would inherit.
    for number in signal.SIGPIPE, signal.SIGXFSZ:
        signal.signal(number, signal.SIG_DFL)
    try:
        os.execv(program, [program, *sys.argv[1:]])
    except OSError as error:
        sys.exit(f"capstan: {program}: {error.strerror}")
