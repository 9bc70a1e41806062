"""Creates presigned URLs with boto3's default settings and uses them without boto3."""

from urllib.request import Request, urlopen

import boto3

s3 = boto3.client("s3")
names = {"Bucket": "files", "Key": "shared/a b+c"}

put = s3.generate_presigned_url("put_object", Params=names)
assert urlopen(Request(put, data=b"content", method="PUT", headers={"Content-Type": ""})).status == 200
get = s3.generate_presigned_url("get_object", Params={**names, "ResponseContentType": "text/plain"})
with urlopen(get) as response:
    assert (response.read(), response.headers["Content-Type"]) == (b"content", "text/plain"), response.headers
listing = s3.generate_presigned_url("list_objects_v2", Params={"Bucket": "files", "Prefix": "shared/"})
with urlopen(listing) as response:
    assert b"<KeyCount>1</KeyCount>" in response.read()
