"""Signs and sends single requests. The operations of Copyset are not in botocore's model of S3."""

import json
import os
import re
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager
from dataclasses import dataclass
from html import unescape
from io import BufferedReader
from typing import Any, BinaryIO
from urllib.parse import quote, urlencode

from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.config import Config
from botocore.configprovider import ConfiguredEndpointProvider
from botocore.exceptions import BotoCoreError, ClientError
from botocore.httpsession import URLLib3Session
from botocore.session import Session
from botocore.utils import get_environ_proxies
from urllib3.exceptions import HTTPError

from ._errors import ConfigurationError, Error, Refused, TooSmall, Unavailable

MAX_BODY_BYTES = 16 * 2**20
# Only the bucket's home knows the newest writes, and which sites have them.
AT_HOME = {"x-copyset-read": "home"}
_MIN_REQUEST_TIMEOUT, _MAX_REQUEST_TIMEOUT = 5, 30
_BUFFER_BYTES = 2**17


def parse_url(url: str) -> tuple[str, str]:
    """Returns the bucket and the key, which may be empty."""
    if not isinstance(url, str):
        hint = "; `latest` returns None for a run without checkpoints" if url is None else ""
        raise ValueError(f"expected a string of the form s3://BUCKET/PATH, not {url!r}{hint}")
    bucket, _, key = url.removeprefix("s3://").partition("/")
    if not url.startswith("s3://") or not bucket:
        raise ValueError(f"{url!r} must have the form s3://BUCKET/PATH")
    return bucket, key


@dataclass(frozen=True)
class Reply:
    """A successful response. The names of its headers are in lower case."""

    headers: Mapping[str, str]
    body: bytes

    def json(self) -> Any:
        try:
            return json.loads(self.body)
        except ValueError as cause:
            raise ConfigurationError("the endpoint lacks this operation; it must be a recent Copyset") from cause


class Connection:
    """Threads may share a connection, but processes may not. A request fails after `timeout` seconds of silence."""

    def __init__(self, endpoint_url: str | None, profile: str | None, timeout: float) -> None:
        try:
            session = Session(profile=profile)
            configured = ConfiguredEndpointProvider(session.full_config, session.get_scoped_config(), "s3")
            self._endpoint = (endpoint_url or configured.provide() or "").rstrip("/")
            if not self._endpoint.startswith(("http://", "https://")):
                raise ConfigurationError("set AWS_ENDPOINT_URL to the URL of the store, such as https://store:9000")
            credentials = session.get_credentials()
        except BotoCoreError as cause:
            raise ConfigurationError(f"the AWS settings cannot be used: {cause}") from cause
        if credentials is None:
            raise ConfigurationError("no access key is configured; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
        self._session = session
        self._credentials = credentials
        self._region = session.get_config_variable("region") or "us-east-1"
        authorities = session.get_config_variable("ca_bundle") or os.environ.get("REQUESTS_CA_BUNDLE")
        self._http = URLLib3Session(
            verify=authorities or True,  # type: ignore[arg-type]  # The stubs allow no path.
            proxies=get_environ_proxies(self._endpoint),
            timeout=timeout,  # type: ignore[arg-type]  # The stubs allow only whole seconds.
        )

    def send(
        self,
        method: str,
        path: str,
        *,
        query: Mapping[str, object] | None = None,
        headers: Mapping[str, str] | None = None,
        body: bytes = b"",
    ) -> Reply:
        """Makes one attempt. `path` is BUCKET or BUCKET/KEY. Raises `Refused` or `Unavailable`."""
        with self.stream(method, path, query=query, headers=headers, body=body) as (reply_headers, stream):
            content = bytearray()
            while chunk := stream.read(_BUFFER_BYTES):
                content += chunk
                if len(content) > MAX_BODY_BYTES:
                    raise Error(f"the reply for s3://{path} is larger than 16 MiB")
        return Reply(reply_headers, bytes(content))

    @contextmanager
    def stream(
        self,
        method: str,
        path: str,
        *,
        query: Mapping[str, object] | None = None,
        headers: Mapping[str, str] | None = None,
        body: bytes = b"",
    ) -> Iterator[tuple[Mapping[str, str], BinaryIO]]:
        """Like `send`, but yields the reply's headers and its unread body, which may have any size."""
        url = f"{self._endpoint}/{quote(path)}"
        if query:
            url += "?" + urlencode(query, quote_via=quote)
        request = AWSRequest(method, url, headers=headers, data=body, stream_output=True)
        try:
            # Temporary credentials may be refreshed at any time, so one signature must use a frozen copy.
            S3SigV4Auth(self._credentials.get_frozen_credentials(), "s3", self._region).add_auth(request)
            response = self._http.send(request.prepare())
            if response.status_code >= 300:
                fields = re.findall(r"<(Code|Message)>([^<]*)<", response.content.decode(errors="replace"))
                raise error_of(path, response.status_code, {name: unescape(text) for name, text in fields})
            raw: Any = response.raw
            # Version 1 of urllib3 would accept a body that was cut short.
            raw.enforce_content_length = True
            # The buffer may still hold data when urllib3 has read the last byte.
            raw.auto_close = False
            # A body that was read to its end has returned its socket to the pool. Otherwise, this closes the socket.
            with BufferedReader(raw, _BUFFER_BYTES) as stream:
                yield {name.lower(): value for name, value in response.headers.items()}, stream
        except ClientError as cause:
            raise ConfigurationError(f"the temporary credentials could not be refreshed: {cause}") from cause
        except (BotoCoreError, HTTPError) as cause:
            raise Unavailable(f"the request to {self._endpoint} failed: {cause}") from cause

    def create_client(self, config: Config) -> Any:
        """Returns botocore's client for the standard operations of S3. The caller closes it."""
        return self._session.create_client("s3", self._region, endpoint_url=self._endpoint, config=config)

    def close(self) -> None:
        self._http.close()


class ConnectionPerProcess:
    """Gives each process a connection of its own, after a fork and after pickling."""

    def __init__(self, endpoint_url: str | None, profile: str | None, timeout: float) -> None:
        self._settings = (endpoint_url, profile, timeout)
        self._by_process: dict[int, Connection] = {}

    def get(self) -> Connection:
        # A forked process that used its parent's socket could receive the parent's reply.
        if os.getpid() not in self._by_process:
            self._by_process[os.getpid()] = Connection(*self._settings)
        return self._by_process[os.getpid()]

    def close(self) -> None:
        if connection := self._by_process.pop(os.getpid(), None):
            connection.close()

    def __getstate__(self) -> dict[str, object]:
        return {**self.__dict__, "_by_process": {}}


def connect(endpoint_url: str | None, profile: str | None, timeout: float) -> closing[Connection]:
    """Returns a connection for a call that repeats its requests for `timeout` seconds."""
    return closing(Connection(endpoint_url, profile, request_timeout(timeout)))


def request_timeout(timeout: float) -> float:
    """Returns the seconds of silence that end one request of a call that repeats it for `timeout` seconds."""
    return min(_MAX_REQUEST_TIMEOUT, max(_MIN_REQUEST_TIMEOUT, timeout))


def error_of(path: str, status: int, fields: Mapping[str, Any]) -> Error:
    code = fields.get("Code", str(status))
    message = f"s3://{path}: {fields.get('Message', 'the store refused the request')} ({code})"
    # The completion of an upload can fail after it has sent the status 200.
    if status in (200, 408, 429, 500, 502, 503, 504) or code in ("RequestTimeout", "BadDigest"):
        return Unavailable(message)
    return (TooSmall if code == "CheckpointTooSmall" else Refused)(message, status, code)
