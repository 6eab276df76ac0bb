# SPDX-License-Identifier: BSD-3-Clause
"""A small S3 server on loopback, with pages of three keys: s3_server.py DIR.

It checks signatures and bodies. Files in DIR steer it:

    cert.pem  its certificate and key
    ports     written: of HTTP, and of HTTPS
    log       written: a line for each request
    faults    lines "PATTERN FAULT"; each is used up by the first request that matches.
              FAULT is a status, `late` (an error in a 200), `cut`, `replace` (the
              object changes), or `hold` (make DIR/held, and wait until it is removed);
              `lost` (a PUT or a completion succeeds, and is answered with 500), `race`
              (another one comes first), `abort` (the upload ends, with the answer 500)
    rules     words that make it another kind of bucket: `lock` (Object Lock), `cold`
              (GLACIER), `unlisted` (no right to list), `virtual` (only BUCKET.localhost),
              `pays` (requester pays), `kms` (demands the key "k"), `plain` (no
              conditional writes), `bare` (their ETags have no quotes, as Ceph's), `expired-USER`,
              `once` (no object is replaced)
    cold      paths of single objects that are in GLACIER
"""
import base64
import hashlib
import hmac
import os
import re
import ssl
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, quote, unquote
from xml.sax.saxutils import escape

SECRETS = {"user": "the-secret", "guest": "guest-secret"}
lock = threading.Lock()
objects: dict[str, tuple[bytes, str]] = {
    "/public/" + key: (b"" if key.endswith("/") else b"odd\n", "")
    for key in ["p/", "p/../out", "p/a", "p/a/b", "p/dir/", "p/good", "p/x//y"]}
objects.update({"/public/m/" + key: (b"", "") for key in ["a", "a.b", "a.b/c", "a/d", "ab"]})
uploads: dict[str, tuple[dict[int, bytes], str]] = {}


def sha(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()


def etag(data: bytes) -> str:
    return f'"{sha(data)[:32]}"'


def words_of(name: str) -> list[str]:
    with open(name, "a+") as file:
        file.seek(0)
        return file.read().split()


def take_fault(line: str) -> str:
    with lock, open("log", "a") as log, open("faults", "a+") as file:
        print(line, file=log)
        file.seek(0)
        faults = file.readlines()
        for fault in faults:
            if re.search(fault.split()[0], line):
                faults.remove(fault)
                file.truncate(0)
                file.writelines(faults)
                return fault.split()[1]
    return ""


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    fault = ""
    rules: list[str] = []
    sent_path = ""

    def log_message(self, *args: object) -> None:
        pass

    def reply(self, status: int, body: bytes = b"", **headers: str) -> None:
        self.send_response(status)
        for name, value in headers.items():
            if value:
                self.send_header(name.replace("_", "-"), value)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        if self.fault == "cut":
            body, self.close_connection = body[:len(body) // 2], True
        if self.command != "HEAD":
            self.wfile.write(body)

    def error(self, status: int, code: str) -> None:
        self.reply(status, f"<Error><Code>{code}</Code></Error>".encode())

    def is_signed(self, path: str, query: dict[str, str], body: bytes) -> bool:
        found = re.search(r"Credential=(\w+)/(.*),SignedHeaders=(.*),Signature=(.*)",
                          self.headers.get("authorization", ""))
        if not found:
            return path.startswith("/public")
        user, scope, names, signature = found.groups()
        canonical = "\n".join([
            self.command, quote(self.sent_path),
            "&".join(f"{k}={quote(v, safe='')}" for k, v in sorted(query.items())),
            *(f"{name}:{self.headers[name]}" for name in sorted(names.split(";"))),
            "", names, sha(body)])
        text = "\n".join(["AWS4-HMAC-SHA256", self.headers["x-amz-date"], scope,
                          sha(canonical.encode())])
        key = ("AWS4" + SECRETS.get(user, "")).encode()
        for part in [*scope.split("/"), text]:
            key = hmac.digest(key, part.encode(), "sha256")
        token = self.headers.get("x-amz-security-token")
        return key.hex() == signature and token == ("the-token" if user == "guest" else None)

    def storage_class(self, path: str) -> str:
        return "GLACIER" if "cold" in self.rules or path in words_of("cold") else ""

    def refusal(self, path: str, query: dict[str, str], body: bytes) -> tuple[int, str]:
        header, method = self.headers.get, self.command
        is_new = "uploads" in query or (method == "PUT" and not query)
        is_last = method in ("PUT", "POST") and "partNumber" not in query
        md5 = base64.b64encode(hashlib.md5(body).digest()).decode()
        there = etag(objects[path][0]) if path in objects else None
        wanted = there[1:-1] if there and "bare" in self.rules else there
        user = header("authorization", "=/").split("=")[1].split("/")[0]
        key = header("x-amz-server-side-encryption-aws-kms-key-id")
        for rule, is_broken, status, code in [
                ("", header("content-md5", md5) != md5, 400, "BadDigest"),
                ("", key and not is_new, 400, "InvalidArgument"),
                (f"expired-{user}", True, 400, "ExpiredToken"),
                ("virtual", path == self.sent_path, 400, "PathStyleRequestNotAllowed"),
                ("pays", header("x-amz-request-payer") != "requester", 403, "AccessDenied"),
                ("kms", is_new and (header("x-amz-server-side-encryption"), key) !=
                 ("aws:kms", "k"), 403, "AccessDenied"),
                ("unlisted", method in ("GET", "HEAD") and not there, 403, "AccessDenied"),
                ("lock", method == "PUT" and not header("content-md5"), 400, "InvalidRequest"),
                ("once", is_last and there and not header("if-none-match"), 403, "AccessDenied"),
                ("", method == "GET" and there and self.storage_class(path),
                 403, "InvalidObjectState"),
                ("plain", is_last and (header("if-match") or header("if-none-match")),
                 501, "NotImplemented"),
                ("", is_last and (header("if-match", wanted) != wanted or
                                  (header("if-none-match") and there)), 412, "PreconditionFailed")]:
            if is_broken and (not rule or rule in self.rules):
                return status, code
        return 0, ""

    def list_page(self, bucket: str, query: dict[str, str]) -> None:
        after = query.get("continuation-token", "+/=")[3:]
        paths = sorted(p for p in list(objects)
                       if p.startswith(f"{bucket}/{query['prefix']}") and p > after)
        text = f"<IsTruncated>{str(len(paths) > 3).lower()}</IsTruncated>"
        for path in paths[:3]:
            data = objects[path][0]
            text += (f"<Contents><Key>{escape(path[len(bucket) + 1:])}</Key>"
                     "<LastModified>2020-01-02T03:04:05.678Z</LastModified>"
                     f"<ETag>&quot;{etag(data)[1:-1]}&#34;</ETag>"
                     f"<StorageClass>{self.storage_class(path) or 'STANDARD'}</StorageClass>"
                     f"<Size>{len(data)}</Size></Contents>")
        if len(paths) > 3:
            text += f"<NextContinuationToken>+/={escape(paths[2])}</NextContinuationToken>"
        self.reply(200, f'<ListBucketResult xmlns="s3">{text}</ListBucketResult>'.encode())

    def get(self, path: str) -> None:
        if path not in objects:
            return self.error(404, "NoSuchKey")
        data, mtime = objects[path]
        if self.fault == "replace":
            data = data[::-1]
        if self.headers.get("if-match", etag(data)) != etag(data):
            return self.error(412, "PreconditionFailed")
        headers = {"ETag": etag(data), "x_amz_meta_mtime": mtime,
                   "x_amz_storage_class": self.storage_class(path),
                   "Last_Modified": "Thu, 02 Jan 2020 03:04:05 GMT"}
        if "range" not in self.headers:
            return self.reply(200, data, **headers)
        first, last = map(int, self.headers["range"][6:].split("-"))
        self.reply(206, data[first:last + 1], **headers,
                   Content_Range=f"bytes {first}-{last}/{len(data)}")

    def upload(self, path: str, query: dict[str, str], body: bytes) -> None:
        parts, mtime = uploads[query["uploadId"]]
        if self.command == "PUT":
            parts[int(query["partNumber"])] = body
            return self.reply(200, ETag=etag(body))
        del uploads[query["uploadId"]]
        if self.command == "DELETE":
            return self.reply(204)
        listed = re.findall(r"<PartNumber>(\d+)</PartNumber><ETag>(.*?)<", body.decode())
        if listed != [(str(n), etag(parts[n])) for n in sorted(parts)]:
            return self.error(400, "InvalidPart")
        objects[path] = (b"".join(parts[n] for n in sorted(parts)), mtime)
        if self.fault == "lost":
            return self.error(500, "InternalError")
        self.reply(200, (f"<CompleteMultipartUploadResult><ETag>{etag(objects[path][0])}</ETag>"
                         "</CompleteMultipartUploadResult>").encode())

    def copy(self, path: str, query: dict[str, str], mtime: str) -> None:
        source = unquote(self.headers["x-amz-copy-source"])
        if source not in objects:
            return self.error(404, "NoSuchKey")
        data, old_mtime = objects[source]
        if self.headers.get("x-amz-copy-source-if-match", etag(data)) != etag(data):
            return self.error(412, "PreconditionFailed")
        if "uploadId" in query:
            first, last = map(int, self.headers["x-amz-copy-source-range"][6:].split("-"))
            data = uploads[query["uploadId"]][0][int(query["partNumber"])] = data[first:last + 1]
        else:
            is_replaced = self.headers.get("x-amz-metadata-directive") == "REPLACE"
            objects[path] = (data, mtime if is_replaced else old_mtime)
        result = "CopyPartResult" if "uploadId" in query else "CopyObjectResult"
        self.reply(200, f"<{result}><ETag>{etag(data)}</ETag></{result}>".encode())

    def serve(self) -> None:
        path, _, text = self.path.partition("?")
        path, query = unquote(path), dict(parse_qsl(text, keep_blank_values=True))
        self.sent_path = path
        if ".localhost" in self.headers["host"]:
            path = "/" + self.headers["host"].split(".")[0] + path.rstrip("/")
        self.rules = words_of("rules")
        body = self.rfile.read(int(self.headers.get("content-length", 0)))
        mtime = self.headers.get("x-amz-meta-mtime", "")
        self.fault = take_fault(f"{self.command}:{self.path}:{self.headers.get('range')}")
        if self.fault == "hold":
            open("held", "w").close()
            while os.path.exists("held"):
                time.sleep(0.02)
        if self.fault == "race":
            objects[path] = (b"first", "")
        if self.fault == "abort":
            del uploads[query["uploadId"]]
            self.fault = "500"
        refusal = self.refusal(path, query, body)
        if self.fault.isdigit() or self.fault == "late":
            self.error(200 if self.fault == "late" else int(self.fault), "SlowDown")
        elif "uploadId" in query and query["uploadId"] not in uploads:
            self.error(404, "NoSuchUpload")
        elif not self.is_signed(path, query, body):
            self.error(403, "SignatureDoesNotMatch")
        elif refusal[0]:
            self.error(*refusal)
        elif "x-amz-copy-source" in self.headers:
            self.copy(path, query, mtime)
        elif "list-type" in query:
            self.list_page(path, query)
        elif "uploads" in query:
            name = f"{time.monotonic_ns()}+/="
            uploads[name] = ({}, mtime)
            self.reply(200, f"<Result><UploadId>{name}</UploadId></Result>".encode())
        elif "uploadId" in query:
            self.upload(path, query, body)
        elif self.command == "PUT":
            objects[path] = (body, mtime)
            self.reply(500 if self.fault == "lost" else 200, ETag=etag(body))
        elif self.command == "DELETE":
            objects.pop(path, None)
            self.reply(204)
        else:
            self.get(path)

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = serve


class Server(ThreadingHTTPServer):
    request_queue_size = 64

    def server_bind(self) -> None:
        self.socket.bind(self.server_address)  # without looking up a name


os.chdir(sys.argv[1])
plain, secure = (Server(("127.0.0.1", 0), Handler) for _ in range(2))
context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
context.load_cert_chain("cert.pem")
secure.socket = context.wrap_socket(secure.socket, server_side=True)
threading.Thread(target=secure.serve_forever, daemon=True).start()
with open("ports", "w") as ports:
    print(plain.socket.getsockname()[1], secure.socket.getsockname()[1], file=ports)
plain.serve_forever()
