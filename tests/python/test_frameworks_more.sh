# SPDX-License-Identifier: BSD-3-Clause
# The random checks of test_frameworks.sh, with more draws.
export DRAWS="${DRAWS:-100}"
export CAPSTAN_TEST_TIMEOUT="${CAPSTAN_TEST_TIMEOUT:-2000}"
export CHECKS="test_random_jobs_resume_exactly test_random_trees_come_back_equal
    test_parallel_models_come_back_bit_for_bit test_random_jobs_have_the_samples_of_a_data_loader"
# shellcheck source=tests/python/test_frameworks.sh
. "$top_srcdir/tests/python/test_frameworks.sh"
