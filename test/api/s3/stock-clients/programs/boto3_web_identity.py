"""Uses a role as a pod does: boto3 finds the token file and the role in the environment."""
import urllib.request

import boto3

s3 = boto3.client("s3")
s3.create_bucket(Bucket="runs")
s3.put_object(Bucket="runs", Key="checkpoint", Body=b"weights")
url = s3.generate_presigned_url("get_object", Params={"Bucket": "runs", "Key": "checkpoint"})
print(urllib.request.urlopen(url).read().decode())
print(boto3.client("sts", region_name="us-east-1").get_caller_identity()["Arn"])
