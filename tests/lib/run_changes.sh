# SPDX-License-Identifier: BSD-3-Clause
# shellcheck shell=bash disable=SC2154,SC2034,SC2046,SC2086
# The modes of tests/run that follow changes: --changed and --gate. To be sourced by tests/run.
# affected.py says which tests a changed file can affect.

in_git() {
    git -C "$top" "$@"
}

# Print what --changed compares with.
changed_base() {
    local base
    for base in "$(cat "$build/.passed" 2>/dev/null)" \
        "$(in_git merge-base HEAD '@{upstream}' 2>/dev/null)" HEAD~ HEAD; do
        ! in_git rev-parse -q --verify "${base:-none}^{tree}" || return 0
    done
}

# find_changes BASE TREE: set the array `changes`.
find_changes() {
    mapfile -d '' -t changes < <(in_git diff -z --name-only --no-renames "$1" "$2")
    wait $!
    say "${#changes[@]} files differ from ${1:0:12}"
}

# Print the tests that `changes` can affect.
affected() {
    make -s -C "$build" list-tests | (cd "$top" && python3 tests/lib/affected.py "${changes[@]}")
}

changed_check() {
    local tree tests
    tree=$(tree_hash)
    [ -n "$tree" ] || { echo "tests/run: --changed: $top is no checkout of git" >&2; exit 2; }
    find_changes "${since:-$(changed_base)}" "$tree"
    one "configure" build_configure_strict "$build" || return 0
    [ "${#changes[@]}" -gt 0 ] || return 0
    tests=$(affected)
    beside lint "${changes[@]}"
    if one "build" make_for $tests && [ -n "$tests" ]; then
        run_tests "changed" $(slowest_first $tests)
        failed_seeds_check $tests
    fi
    join
    strays "changed"
    [ "$failed" != 0 ] || echo "$tree" >"$build/.passed"
}

lint_and_sanitize() {
    lint
    dist_check
}

gate_stages() {
    local tests
    one "configure" build_configure_strict "$build" || return 0
    tests=$({ make -s -C "$build" list-gate-tests list-unit-tests; affected; } | awk '!seen[$0]++' |
        grep -vxF -f <(left_to_distcheck; done_before; echo none))
    say "$(wc -l <<<"$tests") tests are chosen"
    one "gcc build" make_tree || return 0
    # Not beside tests: it links libraries anew that they use.
    one "install" install_check || true
    beside lint_and_sanitize
    say "downloads and the previous release"
    jobs_run download
    run_tests "gcc check" $(slowest_first $tests)
    failed_seeds_check $(listed list-tests)
    say "gcc check has ended"
    join
    strays "gcc check"
}

# Without --since, the tests follow from the tree alone.
gate_check() {
    changes=()
    [ -z "$since" ] || find_changes "$since" "$(tree_hash)"
    gate_stages
}

# slowest_first TEST...: so that no slow test runs alone at the end. A new one counts as slow.
slowest_first() {
    printf '%s\n' "$@" | awk -v times="$times_file" '
        BEGIN { while ((getline <times) > 0) seconds[$2] = $1 }
        { print ($0 in seconds ? seconds[$0] : 999), $0 }' | sort -srn | cut -d ' ' -f 2
}

# Add this run's times to those that slowest_first() knows.
keep_times() {
    mkdir -p "${times_file%/*}" && touch "$times_file" &&
        awk '{ seconds[$2] = $1 } END { for (test in seconds) print seconds[test], test }' \
            "$times_file" "$logs/times" >"$times_file.$$" && mv "$times_file.$$" "$times_file"
}

times_file=${XDG_CACHE_HOME:-$HOME/.cache}/capstan/times
