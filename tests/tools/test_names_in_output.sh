# SPDX-License-Identifier: BSD-3-Clause
# A name with a newline and an escape forges no line in an error, a report, a listing or a log.
# Other users of the host can read no name in the cluster's root.
# shellcheck disable=SC2154 # the library sets work, root and capstan
. "$top_srcdir/tests/cluster/lib.sh"

umask 022
escape=$(printf '\033')
odd="secret
FORGED${escape}[31m"

# keeps_lines STATUS ARG...: the command shows the name, on one line
keeps_lines() {
    wanted=$1
    shift
    gives "$wanted" 'secret?FORGED' "$@"
    ! grep -aq '^FORGED' "$work/said" || fail "$1 lets a name forge a line"
}

# is_plain STATUS ARG...: and without the escape
is_plain() {
    keeps_lines "$@"
    ! grep -aq "$escape" "$work/said" || fail "$2 lets a name steer the terminal"
}

# Print the files that show the name to other users.
open_files() {
    find "$root" -type d ! -perm /011 -prune -o -type f -perm /044 -exec grep -la FORGED {} +
}

export CAPSTAN_LOG=debug
cluster_up --servers 1 --targets 2
unset CAPSTAN_LOG
mkdir -p "$work/source/$odd" "$work/copy"
echo 1 >"$work/source/$odd/$odd"
gives 0 "" put -r "$work/source" /

keeps_lines 0 ls /source
keeps_lines 0 find /source
keeps_lines 0 du "/source/$odd"
keeps_lines 0 sync -n capstan:/source "$work/copy"
"$capstan" find /source -type f -print0 | xargs -0 "$capstan" stat >/dev/null ||
    fail "find -print0 changes a name"
is_plain 0 stat "/source/$odd"
is_plain 1 stat "/source/$odd/none"
is_plain 1 get "/source/$odd" "$work/none/file"
is_plain 1 put "$work/$odd" /
is_plain 1 sync "$work/$odd" capstan:/synced
is_plain 0 quota set --directory "/source/$odd" --bytes 1G
is_plain 0 rm -v "/source/$odd/$odd"

# A fetch fails, since its source has changed.
gives 0 "" import "$work/source" /imported
echo changed >"$work/source/$odd/$odd"
is_plain 1 get "/imported/$odd/$odd" -
"$capstan" status >"$work/status" 2>&1
grep -aq 'secret?FORGED' "$work/status" || fail "status does not name the file"
grep -aq 'secret?FORGED' "$root"/mover*.log || fail "the mover's log does not name the file"
! grep -a -e '^FORGED' -e "$escape" "$work/status" "$root"/*.log || fail "these have the name as it is"

[ -z "$(open_files)" ] || fail "other users can read names in: $(open_files)"

# Release 0.9 has left its name stores and logs open.
gives 0 "" mover --stop "$work/source"
gives 0 "" down --root "$root"
chmod 755 "$root"/s1/t*/names && chmod 644 "$root"/s1.log
[ -n "$(open_files)" ] || fail "the search finds no open file"
cluster_up
[ -z "$(open_files)" ] || fail "after a restart, other users can read names in: $(open_files)"
