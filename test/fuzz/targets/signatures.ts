/** Requests for objects with every kind of signature, and requests for temporary credentials. */
import { script } from '../script.ts';
import { scriptWith, serverTarget } from '../server-target.ts';

const trailer = '5\r\nhello\r\n0\r\nx-amz-checksum-crc32:NhCmhg==\r\n\r\n';

const seeds = [
  'signed PUT /bucket/key\ncontent-type: text/plain\nx-amz-meta-a: =?UTF-8?Q?b_c?=\nx-amz-tagging: a=b&c=d\n\nhello',
  'signed PUT /bucket/key\ncache-control: <<2*no-cache, >>\nx-amz-website-redirect-location: /a\nif-match: *\n\nhello',
  'signed PUT /bucket/key\nx-amz-copy-source: /bucket/key\nx-amz-metadata-directive: REPLACE',
  'chunks PUT /bucket/key\ncontent-encoding: aws-chunked, gzip\n\nhello',
  `trailer PUT /bucket/key\nx-amz-trailer: x-amz-checksum-crc32\nx-amz-decoded-content-length: 5\n\n${trailer}`,
  'presigned PUT /bucket/key?x-amz-meta-owner=a%20b&x-amz-acl=private\n\nhello',
  'presigned GET /bucket/key?response-content-disposition=attachment%3B%20filename%3Da\nrange: bytes=1-2',
  'presigned2 PUT /bucket/key\ncontent-type: text/plain\nx-amz-meta-owner: a\n\nhello',
  'signed GET /bucket?list-type=2&delimiter=%2F&encoding-type=url&start-after=a',
  'signed GET /bucket?versions&key-marker=a&max-keys=2',
  'signed POST /bucket/key?uploads\nx-amz-checksum-algorithm: SHA256',
].map((request) => script(request));

/** These requests are refused, but only after their signatures or tokens have been parsed. */
const forged = [
  'anonymous GET /bucket/key\nauthorization: AWS4-HMAC-SHA256 ' +
    'Credential=AKIDTEST/20260101/us-east-1/s3/aws4_request, ' +
    'SignedHeaders=host;x-amz-date, Signature=<<64*a>>\nx-amz-date: 20260101T000000Z\nx-amz-security-token: abc',
  'anonymous GET /bucket/key?X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Date=20260101T000000Z&X-Amz-Expires=60' +
    '&X-Amz-Credential=AKIDTEST%2F20260101%2Fr%2Fs3%2Faws4_request&X-Amz-SignedHeaders=host&X-Amz-Signature=<<64*a>>',
  'anonymous POST /\ncontent-type: application/x-www-form-urlencoded\n\nAction=AssumeRoleWithWebIdentity' +
    '&RoleArn=arn:aws:iam::123456789012:role/a&RoleSessionName=ab&WebIdentityToken=e30.e30.YQ&Version=2011-06-15',
].map((request) => script(request));

export const signatures = serverTarget({
  seeds: [...seeds, ...forged],
  async prepare(api) {
    await api.put('/bucket/key', 'hello');
    return scriptWith('signed GET /bucket/key');
  },
});
