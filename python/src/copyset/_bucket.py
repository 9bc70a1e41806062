"""The standard operations of S3, with this package's retries and exceptions."""

from typing import Any

from botocore.awsrequest import AWSRequest
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError
from urllib3.exceptions import HTTPError

from ._attempts import patiently
from ._connection import AT_HOME, Connection, error_of
from ._errors import Unavailable
from ._fences import set_fence
from ._listing import list_objects


class Bucket:
    """Threads may share a bucket. It reads from the home, because its callers write according to what they read."""

    def __init__(self, connection: Connection, name: str, timeout: float, fence: str | None = None) -> None:
        self._connection = connection
        self._name = name
        self._timeout = timeout
        # The retries of botocore would draw from the global random generator, which belongs to the training.
        config = Config(retries={"total_max_attempts": 1}, s3={"addressing_style": "path"})
        self._client = connection.create_client(config)
        self._client.meta.events.register("before-sign.s3", _read_at_home)
        if fence is not None:
            set_fence(self._client, name, fence)

    def call(self, operation: str, **parameters: Any) -> Any:
        return patiently(lambda: self.call_once(operation, **parameters), self._timeout)

    def call_once(self, operation: str, **parameters: Any) -> Any:
        path = f"{self._name}/{parameters.get('Key', '')}"
        try:
            return getattr(self._client, operation)(Bucket=self._name, **parameters)
        except ClientError as cause:
            status = cause.response["ResponseMetadata"]["HTTPStatusCode"]
            raise error_of(path, status, cause.response.get("Error", {})) from None
        except (BotoCoreError, HTTPError) as cause:
            raise Unavailable(f"the request for s3://{path} failed: {cause}") from cause

    def sizes(self, prefix: str) -> dict[str, int]:
        """Returns the size of each object with this prefix, by its key."""
        return dict(list_objects(self._connection, self._name, prefix, self._timeout, AT_HOME))

    def read(self, key: str) -> Any:
        """Returns the response of `get_object`, whose `Body` is bytes."""

        def once() -> Any:
            try:
                response = self.call_once("get_object", Key=key)
                return {**response, "Body": response["Body"].read()}
            except (BotoCoreError, HTTPError) as cause:
                raise Unavailable(f"the request for s3://{self._name}/{key} failed: {cause}") from cause

        return patiently(once, self._timeout)

    def close(self) -> None:
        self._client.close()
        self._connection.close()


def _read_at_home(request: AWSRequest, **_: object) -> None:
    if request.method in ("GET", "HEAD"):
        for name, value in AT_HOME.items():
            request.headers[name] = value
