# SPDX-License-Identifier: BSD-3-Clause
# Runs automake's test driver, as TESTS_ENVIRONMENT, and appends to three files in the directory
# $CAPSTAN_TEST_LOGS. They outlast the test's log, which `make distcheck` removes.
#
#   times      SECONDS NAME
#   skips      NAME REASON, if the test was skipped
#   left-out   NAME PART, for each part that it has left out
# shellcheck source=tests/lib/skips.sh
. "${0%/*}/skips.sh"
name='' log='' previous=''
for word; do
    [ "$previous" != --test-name ] || name=$word
    [ "$previous" != --log-file ] || log=$word
    previous=$word
done
start=$(date +%s)
"$@"
status=$?
echo "$(($(date +%s) - start)) $name" >>"$CAPSTAN_TEST_LOGS/times"
if grep -qs '^:test-result: SKIP' "${log%.log}.trs"; then
    printf '%s %s\n' "$name" "$(skip_reason "$log")" >>"$CAPSTAN_TEST_LOGS/skips"
elif [ -f "$log" ]; then
    parts_left_out "$log" | sed "s|^|$name |" >>"$CAPSTAN_TEST_LOGS/left-out"
fi
exit $status
