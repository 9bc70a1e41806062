"""A network between the client and the real store, which records requests and can spoil replies."""

import http.client
import io
import os
import ssl
import tarfile
from collections.abc import Callable, Iterable
from contextlib import closing
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import urlsplit


class Relay(ThreadingHTTPServer):
    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        # These are the method, the body and the client's port of each request.
        self.requests: list[tuple[str, bytes, int]] = []
        # Each of these changes the body of one reply.
        self.faults: list[Callable[[bytes], bytes]] = []
        # A relay that renames the operation makes the store look like one without batches.
        self.batch_operation = "copyset-get"
        # This replaces the type of every reply.
        self.content_type: str | None = None

    @property
    def methods(self) -> list[str]:
        return [method for method, _, _ in self.requests]


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: Relay

    def do_GET(self) -> None:
        body = self.rfile.read(int(self.headers.get("content-length", 0)))
        self.server.requests.append((self.command, body, self.client_address[1]))
        target = self.path.replace("copyset-get", self.server.batch_operation)
        with closing(_connect_to_store()) as store:
            store.request(self.command, target, body, dict(self.headers))
            reply = store.getresponse()
            content = reply.read()
        if self.server.faults:
            content = self.server.faults.pop(0)(content)
        self.send_response_only(reply.status)
        for name, value in reply.getheaders():
            if name.lower() == "content-type":
                self.send_header(name, self.server.content_type or value)
            elif name.lower() not in ("connection", "content-length", "transfer-encoding"):
                self.send_header(name, value)
        # HTTP cannot tell the client that a body was cut, as behind a proxy that buffers replies.
        self.send_header("content-length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    do_POST = do_GET


def tar_of(files: Iterable[tuple[str, bytes]]) -> bytes:
    body = io.BytesIO()
    with tarfile.open(fileobj=body, mode="w") as archive:
        for name, content in files:
            member = tarfile.TarInfo(name)
            member.size = len(content)
            archive.addfile(member, io.BytesIO(content))
    return body.getvalue()


def _connect_to_store() -> http.client.HTTPConnection:
    url = urlsplit(os.environ["AWS_ENDPOINT_URL"])
    if url.scheme == "http":
        return http.client.HTTPConnection(url.netloc)
    context = ssl.create_default_context(cafile=os.environ.get("AWS_CA_BUNDLE"))
    return http.client.HTTPSConnection(url.netloc, context=context)
