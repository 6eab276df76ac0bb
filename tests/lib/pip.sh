# SPDX-License-Identifier: BSD-3-Clause
# shellcheck shell=sh disable=SC2034,SC2154
# Virtual environments from Python's package index, for `tests/run pip`. To be sourced by sh
# with $top_srcdir set.
#
#   pip_env NAME     make or reuse it, and set $pip_prefix; else fail and set $pip_lacks
#   pip_model NAME   download a model from Hugging Face, and set $pip_model to its directory;
#                    else likewise
#
# tests/pip/NAME.txt pins every package of an environment: pip resolves nothing. A line
# "# over: OTHER" lays it over another environment, so that PyTorch is unpacked only once.
# All stay in ${XDG_CACHE_HOME:-~/.cache}/capstan/pip. The pins are for Python 3.11, which
# CAPSTAN_TEST_PIP_PYTHON names if /usr/bin/python3 is another.

# An environment keeps the path by which it was made, and a link to it may go.
pip_root=$(realpath -m "${XDG_CACHE_HOME:-${CAPSTAN_TEST_HOME:-$HOME}/.cache}/capstan/pip")

# pip_sync NAME: install its pins, and remove the packages that are no longer among them. A
# copy of the pins marks the environment as whole.
pip_sync() (
    prefix=$pip_root/$1 pins=$top_srcdir/tests/pip/$1.txt
    below=$(sed -n 's/^# over: //p' "$pins") || exit 1
    [ -z "$below" ] || pip_sync "$below" || exit 1
    exec 9>"$prefix.lock" && flock 9 || exit 1
    ! cmp -s "$pins" "$prefix/.whole" || exit 0
    export HOME="${CAPSTAN_TEST_HOME:-$HOME}" # has the settings of mirrors
    unset PYTHONPATH
    rm -f "$prefix/.whole"
    "${CAPSTAN_TEST_PIP_PYTHON:-/usr/bin/python3}" -m venv "$prefix" || exit 1
    [ -z "$below" ] || echo "$pip_root/$below"/lib/python*/site-packages \
        >"$(echo "$prefix"/lib/python*/site-packages)/below.pth"
    "$prefix/bin/pip" freeze --local | { grep -vixF -f "$pins" || :; } |
        xargs -r "$prefix/bin/pip" uninstall --yes &&
        "$top_srcdir/tests/lib/outside" \
            "$prefix/bin/pip" install --no-deps --no-compile --use-pep517 -r "$pins" &&
        cp "$pins" "$prefix/.whole"
)

pip_env() {
    pip_prefix=$pip_root/$1
    # Only modules that tests import are compiled, and none into the source tree.
    export PYTHONPYCACHEPREFIX="$pip_root/bytecode"
    pip_lacks="pip could not make the environment $1: see $pip_prefix.log"
    mkdir -p "$pip_root" && pip_sync "$1" >>"$pip_prefix.log" 2>&1 </dev/null
}

pip_model() {
    pip_model=$pip_root/models/$1
    pip_lacks="could not download $1: see $pip_root/models.log"
    [ ! -e "$pip_model.whole" ] || return 0
    mkdir -p "$pip_root" && {
        pip_sync torch && "$top_srcdir/tests/lib/outside" \
            "$pip_root/torch/bin/hf" download --local-dir "$pip_model" "$1" \
            config.json model.safetensors tokenizer.json && touch "$pip_model.whole"
    } >>"$pip_root/models.log" 2>&1 </dev/null
}
