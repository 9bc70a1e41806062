/**
 * Most inputs are scripts of requests. The fuzzer changes a script, and this file then signs its requests, so that they
 * get past the authentication as those of a hostile tenant would. A script looks like this:
 *
 *     presigned PUT /bucket/key?x-amz-meta-a=b
 *     cache-control: no-cache
 *
 *     the body
 *     ---
 *     anonymous GET /bucket/key
 */
import { createHmac } from 'node:crypto';
import { systemClock } from '../../src/base/clock.ts';
import { amzDate, canonicalQueryText, queryPairs, splitTarget } from '../../src/contracts/s3/sigv4/canonical.ts';
import { tokenOf } from '../features/hub/read-requests.ts';
import { testKey } from '../support/s3-api.ts';
import { type HeaderList, presign, presignV2, sha256Hex, sign, signedChunks } from '../support/s3-signer.ts';
import { latin1 } from './target.ts';

/** Each character of the texts stands for one byte. */
type Request = {
  readonly method: string;
  readonly target: string;
  readonly headers: HeaderList;
  readonly body: string;
};

const separator = '\n---\n';
const maxRequests = 6;

/** Joins requests to a script. */
export function script(...requests: readonly string[]): Buffer {
  return latin1(requests.join(separator));
}

export function requestsOf(input: Buffer): string[] {
  return input.toString('latin1').split(separator, maxRequests);
}

/** Returns a request of a script as it is sent. An unknown kind of signature gives an anonymous request. */
export function signRequest(text: string): Buffer {
  const [head, body] = splitAt(text, '\n\n');
  const [first = '', ...lines] = head.split('\n');
  const [kind = '', method = '', target = ''] = first.split(' ');
  const request: Request = {
    method,
    target,
    body,
    headers: [['host', 'test'], ...lines.map((line) => splitAt(line, ': '))],
  };
  const signed = signers.get(kind)?.(request) ?? request;
  const headers = [...signed.headers, ['content-length', signed.body.length]].map((pair) => `${pair.join(': ')}\r\n`);
  return latin1(`${method} ${signed.target} HTTP/1.1\r\n${headers.join('')}\r\n${signed.body}`);
}

function splitAt(text: string, delimiter: string): [string, string] {
  const at = text.indexOf(delimiter);
  return at < 0 ? [text, ''] : [text.slice(0, at), text.slice(at + delimiter.length)];
}

/** The signers of the tests expect a query that is encoded and sorted. */
function unsigned(request: Request, payload: string) {
  const { path, query } = splitTarget(request.target);
  const pairs = queryPairs(query).map(({ name, value }) => `${encode(name)}=${encode(value)}`);
  const target = pairs.length === 0 ? path : `${path}?${pairs.toSorted().join('&')}`;
  return { ...request, target, payload, amzDate: amzDate(systemClock.wallMs()) };
}

function encode(text: string): string {
  return canonicalQueryText(text) ?? text;
}

function inHeaders(request: Request, payload: string): Request {
  const prepared = unsigned(request, payload);
  return { ...prepared, headers: sign(testKey, prepared).headers };
}

function inSignedChunks(request: Request): Request {
  const headers = [...request.headers, ['x-amz-decoded-content-length', String(request.body.length)] as const];
  const prepared = unsigned({ ...request, headers }, 'STREAMING-AWS4-HMAC-SHA256-PAYLOAD');
  const signed = sign(testKey, prepared);
  const body = signedChunks(signed.seed, request.body === '' ? [] : [latin1(request.body)]).toString('latin1');
  return { ...prepared, headers: signed.headers, body };
}

function inQuery(request: Request): Request {
  return { ...request, target: presign(testKey, unsigned(request, 'UNSIGNED-PAYLOAD')).target };
}

/** The headers of the script travel in the query, as with boto3. */
function inQueryV2({ method, target, headers, body }: Request): Request {
  const expires = Math.floor(systemClock.wallMs() / 1000) + 60;
  const presigned = presignV2(testKey, { method, path: target, expires, headers: headers.slice(1) });
  return { method, target: presigned, headers: headers.slice(0, 1), body };
}

/** The first line of the body is the policy of the form. It is sent in place of `$POLICY`, with its signature. */
function inForm(request: Request): Request {
  const [document, form] = splitAt(request.body, '\n');
  const policy = btoa(document);
  const signature = createHmac('sha1', testKey.secretAccessKey).update(policy).digest('base64');
  return { ...request, body: form.replace('$POLICY', policy).replace('$SIGNATURE', signature) };
}

const signers = new Map<string, (request: Request) => Request>([
  ['signed', (request) => inHeaders(request, sha256Hex(latin1(request.body)))],
  ['chunks', inSignedChunks],
  ['trailer', (request) => inHeaders(request, 'STREAMING-UNSIGNED-PAYLOAD-TRAILER')],
  ['presigned', inQuery],
  ['presigned2', inQueryV2],
  ['form', inForm],
  [
    'token',
    (request) => ({ ...request, headers: [...request.headers, ['authorization', `Bearer ${tokenOf(testKey)}`]] }),
  ],
]);
