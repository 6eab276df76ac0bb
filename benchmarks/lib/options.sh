# SPDX-License-Identifier: BSD-3-Clause
# shellcheck shell=bash disable=SC2034
# The command line of a benchmark, as benchmarks/README describes it.
#
#   options_parse "OPTION=VARIABLE..." ARG...
#
# exports the value of each --OPTION as its VARIABLE, and sets `top`, `build` (--build) and the
# array `operands`. --help prints the comment at the script's head. A wrong call ends with status 2.
#
#   options_take_tree
#
# is for scripts on lib/filesystems.sh, and sets `tree`. Without --build, a first operand that
# is a checkout stands for `--build CHECKOUT/build`, and leaves `operands`.

options_of_systems="busy=BUSY mbit=MBIT mount=MOUNT up=UP warm=WARM"

options_refuse() {
    echo "${0##*/}: $1; try --help" >&2
    exit 2
}

# options_set OPTION VARIABLE VALUE
options_set() {
    case $1 in
    --build)
        build=$(cd "$3" 2>/dev/null && pwd) || options_refuse "--build: $3 is no directory"
        options_has_build=yes
        return ;;
    --beside) [ -d "$3" ] || options_refuse "--beside: $3 is no directory" ;;
    --json | --mount | --up | --patterns) ;;
    --warm) [[ $3 =~ ^[0-9]+$ ]] || options_refuse "$1: '$3' is no number" ;;
    *) [[ $3 =~ ^[1-9][0-9]*$ ]] || options_refuse "$1: '$3' is no positive number" ;;
    esac
    export "$2=$3"
}

options_parse() {
    local known=" build=build $1 "
    shift
    top=$(cd "$(dirname "$0")/.." && pwd)
    build=$top/build operands=() options_has_build=
    while [ $# -gt 0 ]; do
        case $1 in
        -h | --help)
            sed -n '1,2d; /^#/!q; s/^# \{0,1\}//p' "$0"
            exit 0 ;;
        --busy)
            [[ $known == *" busy="* ]] || options_refuse "no such option: $1"
            export BUSY=1
            shift ;;
        --*=*) set -- "${1%%=*}" "${1#*=}" "${@:2}" ;;
        -*)
            [[ $known =~ " ${1#--}="([^ ]*) ]] || options_refuse "no such option: $1"
            [ $# -ge 2 ] || options_refuse "$1 needs a value"
            options_set "$1" "${BASH_REMATCH[1]}" "$2"
            shift 2 ;;
        *)
            operands+=("$1")
            shift ;;
        esac
    done
}

options_take_tree() {
    tree=$top
    if [ -z "$options_has_build" ] && [ -e "${operands[0]-/nowhere}/tests/lib/hosts" ]; then
        tree=$(cd "${operands[0]}" && pwd)
        build=$tree/build operands=("${operands[@]:1}")
    fi
}
