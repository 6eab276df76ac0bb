# SPDX-License-Identifier: BSD-3-Clause
# Runs automake's test driver, as TESTS_ENVIRONMENT, and appends to three files in the directory
# $CAPSTAN_TEST_LOGS. They outlast the test's log, which `make distcheck` removes.
#
#   times      SECONDS NAME
#   skips      NAME REASON, if the test was skipped
#   left-out   NAME PART, for each part that it has left out
#
# It also turns a failure that known_faults.txt lists into XFAIL, and a pass at its seed into XPASS.
# shellcheck source=tests/lib/skips.sh
. "${0%/*}/skips.sh"
name='' log='' previous=''
for word; do
    [ "$previous" != --test-name ] || name=$word
    [ "$previous" != --log-file ] || log=$word
    previous=$word
done
start=$(date +%s)
result=$("$@")
status=$?

# Print the seed and the message of the test's known fault.
known() {
    awk -v name="$name" '$1 == name { sub(/^[^ ]+ +/, ""); print }' "${0%/*}/known_faults.txt"
}

# expect RESULT: make that XFAIL or XPASS.
expect() {
    result="X$1: $name"
    sed -i "s/test-result: $1/test-result: X$1/" "${log%.log}.trs"
}

read -r seed fault <<END
$(known)
END
if [ -z "$seed" ]; then
    :
elif grep -qs '^:test-result: FAIL' "${log%.log}.trs"; then
    [ "$(grep -a '^FAIL: ' "$log" | tail -n 1)" != "FAIL: $fault" ] || expect FAIL
elif [ "$seed" = "${CAPSTAN_SEED-}" ] && grep -qs '^:test-result: PASS' "${log%.log}.trs"; then
    echo "FAIL: the fault is gone, so remove it from tests/lib/known_faults.txt: $fault" >>"$log"
    expect PASS
fi
echo "$result"
echo "$(($(date +%s) - start)) $name" >>"$CAPSTAN_TEST_LOGS/times"
if grep -qs '^:test-result: SKIP' "${log%.log}.trs"; then
    printf '%s %s\n' "$name" "$(skip_reason "$log")" >>"$CAPSTAN_TEST_LOGS/skips"
elif [ -f "$log" ]; then
    parts_left_out "$log" | sed "s|^|$name |" >>"$CAPSTAN_TEST_LOGS/left-out"
fi
exit $status
