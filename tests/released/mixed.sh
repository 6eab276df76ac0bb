# SPDX-License-Identifier: BSD-3-Clause
# Two releases side by side: `old' is $OLD_RELEASE, or else the previous one
# (tests/lib/previous.sh), and `new' is this tree. To be sourced by sh, before the other
# libraries of tests.
#
#   tool old|new              print the path of its `capstan'
#   as old|new COMMAND...     run with that release's MPI-IO, libraries and Python package,
#                             for the cluster at $root
#   $old_level, $new_level    the highest level that each knows
. "$top_srcdir/tests/lib/previous.sh"

export OLD_RELEASE="${OLD_RELEASE:-$PREVIOUS_RELEASE}"
previous_build "$top_srcdir" "$OLD_RELEASE" || case $? in
77) echo "skipped: $previous_lacks"; exit 77 ;;
*) echo "FAIL: $previous_lacks"; exit 1 ;;
esac
# For scripts that source this after HOME has changed.
case $OLD_RELEASE in
"$PREVIOUS_RELEASE") export CAPSTAN_TEST_PREVIOUS="$previous" ;;
0.8.0) export CAPSTAN_TEST_0_8="$previous" ;;
0.7.0) export CAPSTAN_TEST_0_7="$previous" ;;
0.6.0) export CAPSTAN_TEST_0_6="$previous" ;;
0.4.0) export CAPSTAN_TEST_0_4="$previous" ;;
*) export CAPSTAN_TEST_OLDEST="$previous" ;;
esac
# shellcheck disable=SC2034
old_level=$(level_of "$OLD_RELEASE") new_level=$(level_of "$THIS_RELEASE")

build_of() {
    if [ "$1" = old ]; then echo "$previous/build"; else echo "$top_builddir"; fi
}

tool() {
    echo "$(build_of "$1")/src/tools/capstan"
}

# shellcheck disable=SC2154
as() (
    release=$1
    shift
    unset LD_LIBRARY_PATH LD_PRELOAD PYTHONPATH OMPI_MCA_mca_base_component_path
    exports=$("$(tool "$release")" env --root "$root") || exit 1
    eval "$exports"
    export RELEASE_BUILD PYTHONDONTWRITEBYTECODE=1
    RELEASE_BUILD=$(build_of "$release")
    "$@"
)
