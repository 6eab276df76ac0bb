# SPDX-License-Identifier: BSD-3-Clause
# etcd behind TLS, with certificates of both sides and signed tokens (JWT): a copy takes over
# although the tokens are outdated, a client that knows neither follows, and wrong certificates
# are refused by name. The test has its own network.
# shellcheck disable=SC2154 # the libraries set work, root and capstan
. "$top_srcdir/tests/lib/common.sh"
need_isolation
. "$top_srcdir/tests/posix/lib.sh"
need etcd openssl
pids=
trap 'kill -9 $pids 2>/dev/null; wait; end' EXIT
mkdir "$root" "$work/tls" "$work/other"
cd "$root" || exit 1

# eventually ARG...: until the command succeeds
eventually() {
    for _ in $(seq 400); do
        ! "$capstan" "$@" >"$work/said" 2>&1 || return 0
        sleep 0.3
    done
    fail "$*: $(cat "$work/said")"
}

# certify CERTIFICATE KEY SUBJECT OPTION...
certify() {
    certificate=$1 key=$2 subject=$3
    shift 3
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj "$subject" \
        -out "$certificate" -keyout "$key" "$@" 2>"$work/said" || fail "$(cat "$work/said")"
}
certify "$work/tls/ca.pem" ca.key /CN=site
certify "$work/other/ca.pem" other.key /CN=other
set -- -CA "$work/tls/ca.pem" -CAkey ca.key -addext basicConstraints=CA:FALSE
certify etcd.pem etcd.key /O=etcd "$@" -addext subjectAltName=IP:127.0.0.1
certify "$work/tls/cert.pem" "$work/tls/key.pem" /O=capstan "$@"
openssl genrsa -out jwt.key 4096 && openssl rsa -in jwt.key -pubout -out jwt.pub || fail openssl

place=https://127.0.0.1:2379
etcd --data-dir etcd --listen-client-urls $place --advertise-client-urls $place --bcrypt-cost 4 \
    --cert-file etcd.pem --key-file etcd.key --client-cert-auth \
    --auth-token jwt,pub-key=jwt.pub,priv-key=jwt.key,sign-method=RS256,ttl=1h \
    --trusted-ca-file "$work/tls/ca.pem" >etcd.log 2>&1 &
pids=$!
export CAPSTAN_ETCD_TLS="$work/tls" CAPSTAN_CLUSTER="$root/cluster.yaml"
gives 0 "" secret "$root/secret"
eventually secret --etcd $place "$root/secret"
cat >cluster.yaml <<END
cluster: 7d3c1a55
auth: secret
secret: $root/secret
etcd: ["$place"]
servers:
  - {name: s1, node: 127.0.0.1, targets: [{id: 1, service: 24001, directory: $root/1}]}
  - {name: s2, node: 127.0.0.1, targets: [{id: 2, service: 24002, directory: $root/2}]}
END
mkdir 1 2
for name in s2 s1; do
    cp cluster.yaml $name.yaml
    "$top_builddir/src/server/capstan-server" --cluster $name.yaml --name $name >$name.log 2>&1 &
    pids="$pids $!" s1=$!
done
eventually status
gives 0 "" target add-copy 1 --server s2
gives 0 "" join --cluster "$root/cluster.yaml" https://127.0.0.1
head -c 3000000 /dev/urandom >data
gives 0 "" put data /data
eventually safe-to-stop s1

CAPSTAN_ETCD_TLS=$work/other gives 1 "etcd $place is refused: SSL certificate problem" check
CAPSTAN_ETCD_TLS=$work/other gives 1 "certificate" target map
CAPSTAN_ETCD_TLS=$work/tls gives 1 "host name 'localhost'" \
    secret --etcd https://localhost:2379 "$root/secret"
cp "$work/tls/ca.pem" "$work/other"
CAPSTAN_ETCD_TLS=$work/other gives 1 "etcd $place" check
export CAPSTAN_ETCD_TLS="$work/tls"

# Any change of etcd's users outdates all tokens.
python3 - $place "$work/tls" "$("$capstan" secret --etcd-password "$root/secret")" <<'END' ||
import json, ssl, sys, urllib.request
place, tls, password = sys.argv[1:]
context = ssl.create_default_context(cafile=tls + "/ca.pem")
context.load_cert_chain(tls + "/cert.pem", tls + "/key.pem")
opener = urllib.request.build_opener(urllib.request.ProxyHandler({}),
                                     urllib.request.HTTPSHandler(context=context))
def ask(path: str, **body: str) -> dict[str, str]:
    return json.load(opener.open(place + path, json.dumps(body).encode()))
token = ask("/v3/auth/authenticate", name="root", password=password)["token"]
assert len(token) > 700, token
opener.addheaders = [("Authorization", token)]
ask("/v3/auth/role/add", name="other")
END
    fail "no role is added"
kill -9 "$s1"
"$capstan" get /data - | cmp - data || fail "no copy takes over"
