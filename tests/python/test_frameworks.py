# SPDX-License-Identifier: BSD-3-Clause
"""Runs the checks of check_*.py, or those that are named, by test_frameworks.sh. One process
does them all, and ranks are forked: the frameworks take seconds to import."""
import sys
import warnings

sys.modules["mpi4py"] = None  # type: ignore
import check_classes  # noqa: E402
import check_epochs  # noqa: E402
import check_hooks  # noqa: E402
import check_memory  # noqa: E402
import check_mixtures  # noqa: E402
import check_newcomers  # noqa: E402
import check_parallel  # noqa: E402
import check_repeats  # noqa: E402
import check_resuming  # noqa: E402
import check_samples  # noqa: E402
import check_states  # noqa: E402
import check_trainers  # noqa: E402
import check_values  # noqa: E402
from checks import run_checks  # noqa: E402

if __name__ == "__main__":
    warnings.simplefilter("ignore")
    warnings.filterwarnings("error", module="capstan|check")
    warnings.filterwarnings("ignore", category=DeprecationWarning)
    run_checks(check_classes, check_epochs, check_hooks, check_memory, check_mixtures,
               check_newcomers, check_parallel, check_repeats, check_resuming, check_samples,
               check_states, check_trainers, check_values)
