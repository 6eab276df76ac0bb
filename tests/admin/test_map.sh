# SPDX-License-Identifier: BSD-3-Clause
# A cluster file with a raised version reaches etcd only if it has the targets that the
# cluster has stored. A wrong map that is there already is replaced.
. "$top_srcdir/tests/cluster/lib.sh"
command -v etcd >/dev/null || skip "no etcd (Debian: apt install etcd-server)"
server=$top_builddir/src/server/capstan-server

# etcd_map [FILE]: print the map that etcd has, or put this one there
etcd_map() {
    python3 - "$root/cluster.yaml" "$@" <<'END'
import base64, http.client, json, re, sys
text = open(sys.argv[1]).read()
cluster = re.search(r"(?m)^cluster: .([0-9a-f]+)", text)[1]
etcd = http.client.HTTPConnection(re.search(r"etcd:\n  - '(.*)'", text)[1])
body = {"key": base64.b64encode(f"capstan/{cluster}/map".encode()).decode()}
if sys.argv[2:]:
    body["value"] = base64.b64encode(open(sys.argv[2], "rb").read()).decode()
etcd.request("POST", "/v3/kv/" + ("put" if sys.argv[2:] else "range"), json.dumps(body))
for pair in json.load(etcd.getresponse()).get("kvs", []):
    print(base64.b64decode(pair["value"]).decode(), end="")
END
}

has_map() {
    etcd_map | cmp - "$1"
}

# edited NAME VERSION [ID...]: the cluster file and a server s9 with these targets, or else
# with a copy of target 1
edited() {
    file=$work/$1.yaml
    printf '  - name: s9\n    node: 127.0.0.1\n    targets:' >"$work/s9"
    [ $# -gt 2 ] || printf ' []\n    copies:' >>"$work/s9"
    echo >>"$work/s9"
    sed "/^cluster:/a version: $2" "$root/cluster.yaml" >"$file"
    shift 2
    for id in "${@:-1}"; do
        mkdir -p "$work/t$id"
        printf '      - id: %s\n        service: "1"\n        directory: %s\n' \
            "$id" "$work/t$id" >>"$work/s9"
    done
    new_ports "$work/s9"
    cat "$work/s9" >>"$file"
}

# refused FILE SERVER WORDS
refused() {
    timeout 60 "$server" --cluster "$work/$1.yaml" --name "$2" >"$work/said" 2>&1
    [ $? = 1 ] && grep "does not fit the running cluster.*$3" "$work/said" ||
        fail "$1 is not refused at $2: $(cat "$work/said")"
}

stop() {
    kill "$1"
    soon sh -c "! grep -s '^State:.[^Z]' /proc/$1/status"
}

cluster_up --servers 2 --targets 2 --copies 2 --auth none
soon "$capstan" status
edited more 3 7 8
edited copy 2

# etcd has no map yet. The new server's directories stay unused.
refused more s9 "only one side has target 7"
has_map /dev/null && [ -z "$(ls "$work/t7")" ] || fail "the wrong map was used"

# A new server with a copy is welcome.
"$server" --cluster "$work/copy.yaml" --name s9 >"$root/s9.log" 2>&1 &
background=$!
soon has_map "$work/copy.yaml"
soon sh -c "'$capstan' target show 1 --cluster '$work/copy.yaml' | grep 's9 .*in sync'"

# Now etcd has a map; an old server is restarted with the wrong one.
stop "$(server_pid s2)"
refused more s2 "only one side has target 7"
has_map "$work/copy.yaml" || fail "the wrong map was published"

# As version 0.2 left it.
etcd_map "$work/more.yaml"
soon has_map "$work/copy.yaml"
cluster_up
soon "$capstan" status

# Nobody is there to refuse it, nor to confirm it.
for pid in "$background" "$(server_pid s1)" "$(server_pid s2)"; do
    stop "$pid"
done
: >"$root/s9.log"
"$server" --cluster "$work/more.yaml" --name s9 >"$root/s9.log" 2>&1 &
background=$!
soon grep "ready" "$root/s9.log"
cluster_up
soon grep "does not fit the running cluster" "$root/s9.log"
has_map "$work/copy.yaml" || fail "the wrong map was published while all were down"
