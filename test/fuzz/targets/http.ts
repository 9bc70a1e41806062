/** Raw bytes for the HTTP server. The bucket is public, so requests without a signature have an effect. */
import { serverTarget } from '../server-target.ts';
import { latin1 } from '../target.ts';

const request = (line: string, ...rest: string[]) => [`${line} HTTP/1.1`, 'Host: test', ...rest].join('\r\n');
const get = request('GET /bucket/key', '', '');

const seeds = [
  get,
  request('HEAD /bucket/key', 'Range: bytes=1-3', 'If-None-Match: "a"', '', '') + get,
  request('GET http://test/bucket?list-type=2&prefix=a%2Fb&max-keys=3', 'Connection: keep-alive', '', ''),
  request('PUT /bucket/key', 'Content-Length: 5', 'Content-Type: text/plain', 'x-amz-meta-a: b', '', 'hello') + get,
  request('PUT /bucket/new', 'Expect: 100-continue', 'Content-Length: 2', '', 'hi'),
  request('PUT /bucket/key', 'Transfer-Encoding: chunked', '', '3;a=b', 'abc', '0', 'x-t: v', '', '') + get,
  request('OPTIONS /bucket/key', 'Origin: http://a', 'Access-Control-Request-Method: GET', '', ''),
  request('GET /bucket/key', 'X-Forwarded-For: 1.2.3.4', 'User-Agent: <<3*a >>', '<<2*a: b\r\n>>', ''),
  'GET /bucket/key HTTP/1.0\r\nHost: test\r\n\r\n',
];

const statement = { Effect: 'Allow', Principal: '*', Action: 's3:*', Resource: ['bucket', 'bucket/*'].map(arnOf) };

function arnOf(path: string): string {
  return `arn:aws:s3:::${path}`;
}

export const http = serverTarget({
  seeds: seeds.map(latin1),
  async prepare(api) {
    await api.put('/bucket/key', 'hello');
    await api.put('/bucket?policy', JSON.stringify({ Version: '2012-10-17', Statement: [statement] }));
    const rule =
      '<AllowedOrigin>http://*</AllowedOrigin><AllowedMethod>GET</AllowedMethod><AllowedHeader>*</AllowedHeader>';
    await api.put('/bucket?cors', `<CORSConfiguration><CORSRule>${rule}</CORSRule></CORSConfiguration>`);
    return (input) => [input, latin1(get)];
  },
});
