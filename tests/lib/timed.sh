# SPDX-License-Identifier: BSD-3-Clause
# Runs automake's test driver, as TESTS_ENVIRONMENT, and appends the test's seconds and
# name to the file $CAPSTAN_TEST_TIMES.
name='' previous=''
for word; do
    [ "$previous" != --test-name ] || name=$word
    previous=$word
done
start=$(date +%s)
"$@"
status=$?
echo "$(($(date +%s) - start)) $name" >>"$CAPSTAN_TEST_TIMES"
exit $status
