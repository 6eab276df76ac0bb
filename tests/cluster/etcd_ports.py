# SPDX-License-Identifier: BSD-3-Clause
"""Ask the ports of a test's own etcd for its members, and print each port that answers.

    etcd_ports.py plain|anonymous|DIRECTORY HOST:PORT...

The caller has no TLS, no certificate, or the one in that directory.
"""
import http.client
import ssl
import sys


def connect(caller: str, place: str) -> http.client.HTTPConnection:
    if caller == "plain":
        return http.client.HTTPConnection(place, timeout=60)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    if caller != "anonymous":
        context.load_cert_chain(f"{caller}/cert.pem", f"{caller}/key.pem")
    return http.client.HTTPSConnection(place, timeout=60, context=context)


def answers(caller: str, place: str, method: str, path: str) -> bool:
    try:
        connection = connect(caller, place)
        connection.request(method, path)
        return b"peerURLs" in connection.getresponse().read()
    except (ConnectionError, ssl.SSLError, http.client.HTTPException):
        return False


for port in sys.argv[2:]:
    if answers(sys.argv[1], port, "GET", "/members") or \
            answers(sys.argv[1], port, "POST", "/v3/cluster/member/list"):
        print(port)
