# SPDX-License-Identifier: BSD-3-Clause
# Two releases side by side: `old' is the previous one (tests/lib/previous.sh), and `new' is
# this tree. To be sourced by sh, before the other libraries of tests.
#
#   tool old|new              print the path of its `capstan'
#   as old|new COMMAND...     run with that release's MPI-IO, libraries and Python package,
#                             for the cluster at $root
#   versions_differ           false between a release and the commit that raises the version
. "$top_srcdir/tests/lib/previous.sh"

previous_build "$top_srcdir" || case $? in
77) echo "skipped: $previous_lacks"; exit 77 ;;
*) echo "FAIL: $previous_lacks"; exit 1 ;;
esac
# For scripts that source this after HOME has changed.
export CAPSTAN_TEST_PREVIOUS="$previous"

build_of() {
    if [ "$1" = old ]; then echo "$previous/build"; else echo "$top_builddir"; fi
}

tool() {
    echo "$(build_of "$1")/src/tools/capstan"
}

versions_differ() {
    [ "$("$(tool new)" --version)" != "$("$(tool old)" --version)" ]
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
