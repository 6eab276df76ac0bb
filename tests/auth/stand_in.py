# SPDX-License-Identifier: BSD-3-Clause
"""Listen on the loopback port of a stopped test server, and try to get a session.

    stand_in.py MODE PORT OTHER-PORT

OTHER-PORT is that of another server of the test's cluster. It prints "ready", then a line
"join client" or "join server" for each attempt, and "SESSION: ..." for each success. Modes:

    answer     accepts every caller, as a server of an earlier release would
    relay      passes everything on to the other server
    readdress  the same, with the other server's port in the challenge
    strip      the same without the challenge, as if the caller were of an earlier release
    borrow     goes to the other server under the caller's name and number
"""
import os
import socket
import struct
import sys
import threading
from typing import Iterator, NamedTuple

FRAME = struct.Struct("<IIQQQ")
HEADER = struct.Struct("<IHHIIQQQQIIQ")
TCP_MAGIC, TCP_HELLO, TCP_MESSAGE, TCP_READ, TCP_OFFER = 0x31504354, 1, 2, 4, 6
HELLO, PING, JOIN = 1, 2, 4
PROOF, CREDENTIAL, PROGRAM, CHALLENGE = 1, 2, 7, 46
OLD_KINDS = {47: PROOF, 48: CREDENTIAL}
SERVICE_AT = 272
MODE, PORT, OTHER = sys.argv[1], int(sys.argv[2]), int(sys.argv[3])


class Header(NamedTuple):
    magic: int
    version: int
    opcode: int
    flags: int
    status: int
    request: int
    session: int
    floor: int
    target: int
    body: int
    check: int
    epoch: int


def say(line: str) -> None:
    os.write(1, f"{line}\n".encode())


def crc32c(data: bytes) -> int:
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
    return crc ^ 0xFFFFFFFF


def frame(kind: int, data: bytes) -> bytes:
    return FRAME.pack(TCP_MAGIC, kind, len(data), 0, 0) + data


def message(header: Header, body: bytes) -> bytes:
    header = header._replace(body=len(body), check=0)
    header = header._replace(check=crc32c(HEADER.pack(*header) + body))
    return frame(TCP_MESSAGE, HEADER.pack(*header) + body)


def frames(peer: socket.socket) -> Iterator[tuple[int, bytes, bytes]]:
    """Yield the kind, the head and the bytes of each frame."""
    with peer.makefile("rb") as stream:
        while len(head := stream.read(FRAME.size)) == FRAME.size:
            _, kind, size, _, _ = FRAME.unpack(head)
            yield kind, head, stream.read(0 if kind in (TCP_READ, TCP_OFFER) else size)


def split(data: bytes) -> tuple[Header, bytes]:
    header = Header(*HEADER.unpack_from(data))
    return header, data[HEADER.size:HEADER.size + header.body]


def split_join(body: bytes) -> tuple[bytes, dict[int, bytes]]:
    """Return the fields in front of a JOIN's records, and those by kind."""
    end = 16 + struct.unpack_from("<I", body, 12)[0]
    records, at = {}, end + 4
    while at < len(body):
        kind, size = struct.unpack_from("<HH", body, at)
        records[kind] = body[at + 4:at + 4 + size]
        at += 4 + size
    return body[:end], records


def see_join(body: bytes) -> bytes:
    """Report a JOIN, and return it as the mode changes it."""
    fields, records = split_join(body)
    say("join server" if records[PROGRAM][4] else "join client")
    if PROOF in records or CREDENTIAL in records:
        say("UNBOUND: a proof that any copy takes")
    if MODE == "strip":
        records = {OLD_KINDS.get(k, k): v for k, v in records.items() if k != CHALLENGE}
    if MODE == "readdress" and CHALLENGE in records:
        service = str(OTHER).encode().ljust(64, b"\0")
        records[CHALLENGE] = records[CHALLENGE][:SERVICE_AT] + service
    more = b"".join(struct.pack("<HH", k, len(v)) + v for k, v in records.items())
    return fields + struct.pack("<I", len(more)) + more


def answer(caller: socket.socket) -> None:
    for kind, _, data in frames(caller):
        if kind != TCP_MESSAGE:
            continue
        header, body = split(data)
        reply = header._replace(flags=1, session=4711)
        if header.opcode == HELLO:
            caller.sendall(message(reply, struct.pack("<QIH", 4711, 64, header.target & 0xFFFF)))
        elif header.opcode == JOIN:
            see_join(body)
            caller.sendall(message(reply, struct.pack("<IHHQ", 12, 4, 8, 1 << 40)))  # a term
        else:
            say(f"SESSION: a request with opcode {header.opcode}")


def pass_back(other: socket.socket, caller: socket.socket) -> None:
    try:
        for kind, head, data in frames(other):
            if kind == TCP_MESSAGE and split(data)[0].opcode == JOIN:
                header, body = split(data)
                say("SESSION: relayed" if header.status == 0 else f"refused: {body.decode()}")
            caller.sendall(head + data)
    except OSError:
        pass  # one side has gone


def relay(caller: socket.socket) -> None:
    with socket.create_connection(("127.0.0.1", OTHER)) as other:
        threading.Thread(target=pass_back, args=(other, caller), daemon=True).start()
        for kind, head, data in frames(caller):
            if kind == TCP_MESSAGE and split(data)[0].opcode == JOIN:
                header, body = split(data)
                other.sendall(message(header, see_join(body)))
            else:
                other.sendall(head + data)
        other.shutdown(socket.SHUT_RDWR)


def borrow(caller: socket.socket) -> None:
    """Repeat a caller's HELLO at target 2, where it may have a session, and use that."""
    incoming = frames(caller)
    name = next(incoming)[2]
    header, body = split(next(incoming)[2])
    if header.opcode != HELLO or header.target != 1:
        return
    header = header._replace(target=2)
    with socket.create_connection(("127.0.0.1", OTHER), timeout=2) as other:
        other.sendall(frame(TCP_HELLO, name) + message(header, body[:-2] + struct.pack("<H", 2)))
        for _, _, data in frames(other):
            reply, body = split(data)
            if reply.opcode != HELLO:
                say("SESSION: borrowed")
                return
            say("join borrower")
            ping = header._replace(opcode=PING, session=reply.session, request=1000, floor=1000)
            other.sendall(message(ping, b"\0"))


def serve(caller: socket.socket) -> None:
    with caller:
        try:
            {"answer": answer, "borrow": borrow}.get(MODE, relay)(caller)
        except (OSError, StopIteration):
            pass  # one side has gone, or stays silent


def main() -> None:
    with socket.create_server(("127.0.0.1", PORT)) as listener:
        say("ready")
        while True:
            threading.Thread(target=serve, args=(listener.accept()[0],), daemon=True).start()


main()
