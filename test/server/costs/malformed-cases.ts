/** Input that is long, repetitive and wrong at its end, which is what makes a parser go back and try again. */
import { expect } from 'vitest';
import { operations } from '../../../src/api/s3/operations/operations.ts';
import { present } from '../../../src/base/assert.ts';
import { KiB } from '../../../src/base/units.ts';
import { times } from '../../support/costly/inputs.ts';
import type { Request } from '../../support/costly/tenant.ts';
import type { Case } from './case.ts';
import { s3Case, s3Request } from './s3-case.ts';
import { newBucket, type World } from './world.ts';

const fillers = [' ', ',', '/', '"', '\\', '%', '0', 'a', '.', '-', ';', 'a=&', '=?', '<a>', '['];

/** A query or a path gets three times as long when it is encoded. */
const lengths = { header: 30 * KiB, url: 10 * KiB, body: 256 * KiB };

function texts(length: number, start = 'x'): string[] {
  return fillers.map((filler) => `${start.padEnd(length, filler)}!`);
}

/** `describe` gets a new bucket with one small object. A request may succeed, but it must not cause a server error. */
function malformedCase(operation: string, variant: string, describe: (world: World) => Request[]): Case {
  const prepare = async (shared: World) => {
    const world = { ...shared, bucket: (await newBucket(shared)).slice(1) };
    await world.tenant.ask({ method: 'PUT', path: `/${world.bucket}/a-huge`, body: 'small' });
    const requests = describe(world);
    // The server loads the code of STS and of the Hub with their first request.
    await world.tenant.send(present(requests.at(-1), 'a request'));
    const run = async () => {
      for (const request of requests) {
        const { status, text } = await world.tenant.send(request);
        // Status 431 would mean that the text has not reached its parser.
        expect([431, 500, 503], text.slice(0, 400)).not.toContain(status);
      }
    };
    return { run };
  };
  return { operation, variant: `with malformed ${variant}`, prepare };
}

function withHeaders(request: Request, names: readonly string[], start?: string): Request[] {
  const { headers } = request;
  return names.flatMap((name) =>
    texts(lengths.header, start).map((text) => ({ ...request, headers: { ...headers, [name]: text } })),
  );
}

function withParameters(request: Request, names: readonly string[]): Request[] {
  const { query } = request;
  return names.flatMap((name) => texts(lengths.url).map((text) => ({ ...request, query: { ...query, [name]: text } })));
}

/** Each header and parameter in the table of operations goes to the first operation that reads it. */
const declaredCases = operations.flatMap((operation, at) => {
  const firstRead = (kind: 'headers' | 'query') =>
    (operation[kind] ?? []).filter((name) => !operations.slice(0, at).some((each) => each[kind]?.includes(name)));
  const [headers, parameters] = [firstRead('headers').map((name) => name.replace(/-$/, '-x')), firstRead('query')];
  if (headers.length + parameters.length === 0) return [];
  return malformedCase(operation.name, 'arguments', (world) => {
    const { header, headerValue = `/${world.bucket}/a-huge` } = operation.when ?? {};
    const source = header && { [header]: headerValue };
    const request = s3Request(world, operation.name, { headers: { ...source } });
    return [...withHeaders(request, headers), ...withParameters(request, parameters)];
  });
});

function headsOfStrangers(world: World): Request[] {
  const request = s3Request(world, 'GetObject', { isUnsigned: true });
  const signature = ['X-Amz-Algorithm', 'X-Amz-Credential', 'X-Amz-Date', 'X-Amz-Expires', 'X-Amz-SignedHeaders'];
  const query = Object.fromEntries([...signature, 'X-Amz-Signature'].map((name) => [name, 'AWS4-HMAC-SHA256']));
  const preflight = { origin: 'https://example.com', 'access-control-request-method': 'GET' };
  return [
    ...withHeaders(request, ['host', 'origin', 'user-agent', 'x-forwarded-for', 'x-amz-content-sha256']),
    ...withHeaders(request, ['authorization'], 'AWS4-HMAC-SHA256 SignedHeaders=host,Signature=0,Credential='),
    ...withHeaders({ ...request, method: 'OPTIONS', headers: preflight }, ['access-control-request-headers']),
    ...withParameters({ ...request, query }, ['X-Amz-Credential', 'AWSAccessKeyId']),
    ...['/', `/${world.bucket}/`, `/_hf/${world.bucket}/`, `/_hf/${world.bucket}/api/models/`].flatMap((start) =>
      texts(lengths.url, start).map((path) => ({ ...request, path })),
    ),
  ];
}

function trailers(world: World): Request[] {
  const name = 'x-amz-checksum-crc32';
  const headers = { 'x-amz-trailer': name, 'x-amz-decoded-content-length': '0' };
  const request = s3Request(world, 'PutObject', { headers, payload: 'STREAMING-UNSIGNED-PAYLOAD-TRAILER' });
  return texts(1000, `${name}:`).map((text) => ({ ...request, body: `0\r\n${text}\r\r\n\r\n` }));
}

function forms({ bucket }: World): Request[] {
  const headers = { 'content-type': 'multipart/form-data; boundary=b' };
  const request = { method: 'POST', path: `/${bucket}`, headers, isUnsigned: true };
  const start = '--b\r\nContent-Disposition: form-data; name=';
  return [
    ...withHeaders(request, ['content-type'], 'multipart/form-data;'),
    ...texts(19 * KiB, start).map((text) => ({ ...request, body: `${text}\r\n\r\n` })),
  ];
}

function tokenRequests(): Request[] {
  const headers = { 'content-type': 'application/x-www-form-urlencoded' };
  const start = 'Action=AssumeRoleWithWebIdentity&RoleArn=arn:aws:iam::000000000000:role/a&RoleSessionName=aa';
  const bodies = texts(lengths.header, `${start}&WebIdentityToken=`);
  return bodies.map((body) => ({ method: 'POST', path: '/', headers, body, isUnsigned: true }));
}

/** Each pattern is compared with every action. */
function policyWithManyWildcards({ bucket }: World): string {
  const Action = times(1300, (at) => `*${at.toString(2).padStart(11, '0').replaceAll('0', '*').replaceAll('1', '?')}`);
  return JSON.stringify({
    Statement: { Effect: 'Deny', Principal: '*', Action, Resource: `arn:aws:s3:::${bucket}/*` },
  });
}

/** The reply repeats each key, and escapes its quotes. */
function deletions(world: World): Request[] {
  return [1500, 4000].map((length) => {
    const object = `<Object><Key>${'"'.repeat(length)}</Key></Object>`;
    return s3Request(world, 'DeleteObjects', { body: `<Delete>${object.repeat(1000)}</Delete>` });
  });
}

/** The error would quote the unknown event. */
function longEvent(world: World): Request[] {
  const rule = `<Queue>arn:aws:sqs:::webhook/hook</Queue><Event>${'"'.repeat(4e6)}</Event>`;
  const content = `<QueueConfiguration>${rule}</QueueConfiguration>`;
  const body = `<NotificationConfiguration>${content}</NotificationConfiguration>`;
  return [s3Request(world, 'PutBucketNotificationConfiguration', { body })];
}

function documentCase(operation: string, start: string, length: number): Case {
  return malformedCase(operation, 'documents', (world) =>
    texts(length, start).map((body) => s3Request(world, operation, { body })),
  );
}

const storedHeaders = ['content-type', 'content-encoding', 'content-md5', 'expires', 'x-amz-checksum-crc32'];

export const malformedCases: readonly Case[] = [
  ...declaredCases,
  malformedCase('GetObject', 'heads from strangers', headsOfStrangers),
  malformedCase('GetObject', 'ranges', (world) => withHeaders(s3Request(world, 'GetObject', {}), ['range'], 'bytes=')),
  malformedCase('PutObject', 'headers', (world) => withHeaders(s3Request(world, 'PutObject', {}), storedHeaders)),
  malformedCase('PutObject', 'trailers', trailers),
  malformedCase('PostObject', 'forms', forms),
  malformedCase('AssumeRoleWithWebIdentity', 'tokens', tokenRequests),
  malformedCase('DeleteObjects', 'keys', deletions),
  malformedCase('PutBucketNotificationConfiguration', 'events', longEvent),
  documentCase('PutBucketTagging', '<Tagging>', lengths.body),
  documentCase('GetCopysetBatch', '{"objects":', lengths.body),
  documentCase('PutBucketPolicy', '{"Statement":', 19 * KiB),
  s3Case('PutBucketPolicy', (world) => ({ body: policyWithManyWildcards(world), status: 400 }), 'with many wildcards'),
];
