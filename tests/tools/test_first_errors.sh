# SPDX-License-Identifier: BSD-3-Clause
# A newcomer's first steps and mistakes: help, completion, and messages that name the
# remedy. doc/troubleshooting.md must quote each of these messages.
# shellcheck disable=SC2154
# shellcheck source=tests/cluster/lib.sh
. "$top_srcdir/tests/cluster/lib.sh"
PATH=${capstan%/*}:$PATH

# is_listed WORDS: the last command has said them, and the page has them
is_listed() {
    grep -qF -- "$1" "$work/said" || fail "not '$1', but: $(cat "$work/said")"
    grep -qF -- "$1" "$top_srcdir/doc/troubleshooting.md" || fail "the page lacks '$1'"
}

# offers WORD...: what bash offers for the last word after `capstan`
offers() {
    bash -c '. "$0"; COMP_WORDS=(capstan "$@") COMP_CWORD=$#; _capstan; echo "${COMPREPLY[*]}"' \
        "$top_srcdir/src/build/install/completion" "$@"
}

gives 0 "$(capstan --version)" version
gives 0 "Monitoring and repair:" help
gives 0 "Usage: capstan put" help put
gives 2 "no such command" help fly

commands=" $(offers '') "
for command in help version $(sed -n 's/\\//g; s/^\.SY "capstan \([a-z-]*\).*/\1/p' \
    "$top_srcdir/doc/man/capstan.1"); do
    [ "${commands#* "$command" }" != "$commands" ] || fail "bash does not offer $command"
done
sed 's/\\//g' "$top_srcdir/doc/man/capstan.1" >"$work/page"
for command in $commands; do
    case $command in help | version) continue ;; esac
    grep -q "^\.SY \"capstan ${command}[ \"]" "$work/page" || fail "capstan(1) lacks the usage of $command"
    for option in $(capstan help "$command" | grep -vE 'internal:|passes it' |
        sed -nE 's/^ +(-., )?(--[a-z0-9-]+).*/\2/p'); do
        grep -qw -e "$option" "$work/page" || fail "capstan(1) lacks $option of $command"
    done
done
[ "$(offers help safe)" = safe-to-stop ] || fail "the commands after help"
[ "$(offers target add-)" = add-copy ] || fail "the verbs of target"
[ "$(offers down --p)" = --purge ] || fail "the options of down"
[ -z "$(offers put '')" ] || fail "put has no verbs"

if [ ! -e /etc/capstan/cluster.yaml ]; then
    gives 1 '`capstan up`' mount "$work"
    gives 1 '`capstan up`' check
    gives 1 '`capstan up`' ls
    is_listed "no cluster file"
fi

cluster_up
capstan mkdir /first || fail "mkdir"
[ "$(offers ls /f)" = /first/ ] || [ "$(offers ls /f)" = /first ] || fail "the cluster's paths"
[ "$(LD_PRELOAD=libcapstan_posix.so ls /capstan)" = first ] || fail "the preload library by name"
(before=$LD_LIBRARY_PATH && eval "$(capstan env)" && [ "$LD_LIBRARY_PATH" = "$before" ]) ||
    fail "a second capstan env changes LD_LIBRARY_PATH"

(
    export CAPSTAN_CLUSTER="$work/purged/cluster.yaml"
    gives 1 "unset that" ls
    gives 1 "unset that" mount "$work"
    gives 0 "unset that" env
    unset CAPSTAN_CLUSTER
    gives 0 first ls
) || exit 1

mkdir "$work/mnt"
if unshare -m true 2>/dev/null; then
    unshare -m sh -ec '[ ! -e /dev/fuse ] || mount --bind /dev/null /dev/fuse
        exec capstan mount "$0"' "$work/mnt" >"$work/said" 2>&1 && fail "a mount without FUSE"
    is_listed "FUSE cannot mount"
    grep -F LD_PRELOAD=libcapstan_posix.so "$work/said" || fail "no word of the preload library"
else
    echo "left out: a host without FUSE, which needs a mount namespace"
fi

gives 0 stopped down
gives 1 '`capstan up`' ls
is_listed "nothing listens on"
gives 0 stopped down --purge
gives 1 '`capstan up`' ls
is_listed "CAPSTAN_CLUSTER names it"
