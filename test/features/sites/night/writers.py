"""Six clients of boto3 with default settings. They print one line for each request, and end when the input closes.

Each writes objects of its own, and competes with the others for numbered commits. One more client keeps a multipart
upload open from the beginning to the end. The argument is the prefix of all keys.
"""

import sys
import threading
import time

import boto3
from botocore.exceptions import ClientError
from failed_attempts import report

BUCKET = "runs"
PREFIX = sys.argv[1]
stop = threading.Event()


def send(request, key, body):
    """Returns the outcome. `body` is what the key must contain for ever, if the request succeeds."""
    began = time.monotonic()
    try:
        request()
        outcome = "acknowledged"
    except Exception as error:
        is_refused = isinstance(error, ClientError) and error.response["Error"]["Code"] == "PreconditionFailed"
        outcome = "refused" if is_refused else repr(error)
    report(key=key, body=body, outcome=outcome, durationMs=round(1000 * (time.monotonic() - began)))
    return outcome


def write(s3, name):
    def put(key, **condition):
        return send(lambda: s3.put_object(Bucket=BUCKET, Key=key, Body=name, **condition), key, name)

    number = 0
    while not stop.wait(0.3):
        number += 1
        put(f"{PREFIX}/{name}/{number}")
        put(f"{PREFIX}/commits/{number}", IfNoneMatch="*")


def upload(s3):
    target = {"Bucket": BUCKET, "Key": f"{PREFIX}/parts"}
    target["UploadId"] = s3.create_multipart_upload(**target)["UploadId"]

    def send_part(number, body):
        return {"PartNumber": number, "ETag": s3.upload_part(**target, PartNumber=number, Body=body)["ETag"]}

    def finish():
        parts = [first, send_part(2, b"end")]
        s3.complete_multipart_upload(**target, MultipartUpload={"Parts": parts})

    first = send_part(1, b" " * 5 * 2**20)
    report(isUploadOpen=True)
    stop.wait()
    send(finish, target["Key"], "end")


threads = [threading.Thread(target=write, args=(boto3.client("s3"), f"client{at}")) for at in range(6)]
threads.append(threading.Thread(target=upload, args=(boto3.client("s3"),)))
for thread in threads:
    thread.start()
sys.stdin.read()
stop.set()
