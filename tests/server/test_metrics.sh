#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# Metrics of a real server on the loopback interface: both formats, nothing but
# reading, and what promtool says of them and of the alerts in doc/deploy.md.
# Exits 77 where promtool is missing after all else.
set -eu
. "$top_srcdir/tests/lib/common.sh"

server=$top_builddir/src/server/capstan-server
dir=$(mktemp -d)
pid=
trap 'test -z "$pid" || kill "$pid" 2>/dev/null; rm -rf --one-file-system "$dir"' EXIT
trap 'exit 1' HUP INT TERM

show_logs() {
    sed 's/^/  | /' "$dir"/*.log
}

mkdir "$dir/data"

# Two free ports; somebody may take one before the server does.
write_map()
{
    python3 - "$dir" <<'END'
import socket, sys
held = [socket.create_server(("127.0.0.1", 0)) for _ in range(2)]
port, metrics = (s.getsockname()[1] for s in held)
with open(sys.argv[1] + "/cluster.yaml", "w") as f:
    f.write(f"""cluster: 7e57
auth: none
servers:
  - name: s1
    node: 127.0.0.1
    metrics: {metrics}
    targets:
      - {{id: 1, service: {port}, directory: {sys.argv[1]}/data}}
""")
print(metrics)
END
}

start()
{
    port=$(write_map)
    : >"$dir/out.log"
    "$server" --cluster "$dir/cluster.yaml" --name s1 --log info \
        >"$dir/out.log" 2>"$dir/err.log" &
    pid=$!
    tries=0
    until grep -q "ready" "$dir/out.log"; do
        kill -0 $pid 2>/dev/null || return 1
        tries=$((tries + 1))
        test $tries -lt 600 || fail "not ready in 60 s"
        sleep 0.1
    done
    grep -q "metrics at 127.0.0.1 port $port" "$dir/err.log"
}

tries=0
until start; do
    test -z "$pid" || kill "$pid" 2>/dev/null || :
    tries=$((tries + 1))
    test $tries -lt 5 || fail "does not start"
done

# ask METHOD PATH ACCEPT: the status, the type, then the text
ask()
{
    python3 - "$port" "$@" <<'END'
import http.client, sys
port, method, path, accept = sys.argv[1:]
connection = http.client.HTTPConnection("127.0.0.1", int(port), timeout=60)
connection.request(method, path, headers={"Accept": accept})
answer = connection.getresponse()
print(answer.status, answer.getheader("Content-Type"))
sys.stdout.write(answer.read().decode())
END
}

ask GET /metrics "application/openmetrics-text;version=1.0.0,*/*;q=0.1" >"$dir/open.log"
ask GET /metrics "*/*" >"$dir/plain.log"
head -n 1 "$dir/open.log" | grep -q "^200 application/openmetrics-text; version=1.0.0" ||
    fail "not OpenMetrics"
head -n 1 "$dir/plain.log" | grep -q "^200 text/plain; version=0.0.4" || fail "not text"
test "$(tail -n 1 "$dir/open.log")" = "# EOF" || fail "OpenMetrics ends with # EOF"
for log in open plain; do
    grep -q '^capstan_target_up{target="1"} 1$' "$dir/$log.log" || fail "$log: target 1 is not up"
    grep -q '^capstan_space_total_bytes{target="1"} [1-9]' "$dir/$log.log" || fail "$log: no space"
done
ask GET / "*/*" | grep -q "^404" || fail "a page that is not there"
ask POST /metrics "*/*" | grep -q "^405" || fail "something can be written"

# The alerts of the manual name metrics that there are.
cp "$top_srcdir/src/build/install/alerts.yaml" "$dir/rules.yml"
for name in $(sed -n 's/.*alert: \([A-Za-z]*\).*/\1/p' "$dir/rules.yml"); do
    grep -qx ".B $name" "$top_srcdir/doc/man/capstan-server.8" || fail "$name is not explained"
done
grep -o 'capstan_[a-z_]*' "$dir/rules.yml" | sort -u >"$dir/names"
test -s "$dir/names" || fail "alerts without metrics"
while read -r name; do
    grep -q "^$name{" "$dir/open.log" || fail "an alert wants $name"
done <"$dir/names"

# So does the dashboard. Where Prometheus is installed, it answers each query.
dashboard=$top_srcdir/src/build/install/dashboard.json
for name in $(grep -o 'capstan_[a-z_]*' "$dashboard" | sort -u); do
    grep -q "^# TYPE ${name%_bucket} " "$dir/plain.log" || fail "the dashboard wants $name"
done
if command -v prometheus >/dev/null; then
    "$top_builddir/src/tools/capstan" put --cluster "$dir/cluster.yaml" "$dashboard" /file
    python3 "$top_srcdir/tests/server/dashboard.py" "$dashboard" "$port" "$dir" ||
        fail "the dashboard's queries"
fi

kill $pid
wait $pid || fail "exit code $?"

# An address that is taken, here by the target itself, costs the metrics alone.
service=$(sed -n 's/.*service: \([0-9]*\),.*/\1/p' "$dir/cluster.yaml")
sed -i "s/metrics: .*/metrics: $service/" "$dir/cluster.yaml"
: >"$dir/out.log"
"$server" --cluster "$dir/cluster.yaml" --name s1 >"$dir/out.log" 2>"$dir/err.log" &
pid=$!
tries=0
until grep -q "ready" "$dir/out.log"; do
    kill -0 $pid 2>/dev/null || fail "does not serve without metrics"
    tries=$((tries + 1))
    test $tries -lt 600 || fail "not ready in 60 s"
    sleep 0.1
done
grep -q "error: no metrics at 127.0.0.1 port $service: Address already in use" "$dir/err.log" ||
    fail "a taken address is not told"
kill $pid
wait $pid || fail "exit code $?"
pid=
command -v promtool >/dev/null || {
    echo "SKIPPED: no promtool (Debian: prometheus); all else is as it should be"
    exit 77
}
# Status 3 means remarks on style. Two released names draw one each, and dashboards use them.
sed 1d "$dir/plain.log" | promtool check metrics >"$dir/tool.log" 2>&1 || [ $? = 3 ] ||
    fail "promtool check metrics"
if grep -qv -e '^capstan_inodes_total .*"_total" suffix$' \
    -e '^capstan_slowest_ms .*abbreviated units$' "$dir/tool.log"; then
    fail "promtool has remarks on the metrics"
fi
promtool check rules "$dir/rules.yml" >"$dir/tool.log" 2>&1 || fail "promtool check rules"
echo "all as it should be"
