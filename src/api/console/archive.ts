/**
 * Sends a folder as a tar archive. It lists and reads with S3 requests of the user, one at a time, so permissions,
 * limits and the audit log apply as to any client, and no object is held in memory.
 */
import type { ServerResponse } from 'node:http';
import { raceAbort } from '../../base/async/abort.ts';
import { utf8 } from '../../base/bytes.ts';
import { type Clock, deadline } from '../../base/clock.ts';
import { CopysetError } from '../../base/errors.ts';
import { tarEnd, tarHeader, tarPadding, tarPieces } from '../../base/streams/tar.ts';
import { writeAndWait } from '../../base/streams/write-and-wait.ts';
import { childrenOf, findText, parseXml, textOf } from '../../clients/s3/wire/xml.ts';
import { checkBucketName } from '../../contracts/s3/names.ts';
import { uriEncode } from '../../contracts/s3/sigv4/canonical.ts';
import { ClientWait } from '../s3/http/transport.ts';
import type { S3Limits } from '../s3/limits.ts';
import { attachment } from './browser-transport.ts';
import type { InnerReply, Receiver } from './inner-transport.ts';

type Dependencies = {
  readonly clock: Clock;
  readonly limits: S3Limits;
  readonly signal: AbortSignal;
  /** Makes a GET request as the user. */
  readonly get: (target: string, receiver?: Receiver) => Promise<InnerReply>;
};

/** This file lies beside the folder, so no object can have its name. */
const omissionsName = 'MISSING-FILES.txt';
const maxNamedOmissions = 1000;
/** A team that has reached its limits is asked to slow down. */
const retryDelaysMs = [500, 1000, 2000, 4000, 8000];

/** A failure after the first listing closes the connection, so that the browser does not report a finished download. */
export async function sendArchive(deps: Dependencies, url: URL, response: ServerResponse): Promise<void> {
  const [bucket, prefix] = [url.searchParams.get('bucket') ?? '', url.searchParams.get('prefix') ?? ''];
  checkBucketName(bucket);
  if (!prefix.endsWith('/')) throw new CopysetError('request.invalid', 'prefix must be a folder with its final slash');
  const name = prefix.split('/').at(-2) ?? '';
  const root = isSafePath(name) && name !== omissionsName ? name : bucket;
  const write = (bytes: Uint8Array) => writeInTime(deps, response, bytes);
  let page = await listPage(deps, bucket, prefix);
  const disposition = attachment(`/${uriEncode(root, { keepSlash: false })}.tar`);
  response.writeHead(200, { 'content-type': 'application/x-tar', 'content-disposition': disposition });

  const omissions: string[] = [];
  let omitted = 0;
  for (;;) {
    for (const key of page.keys) {
      const path = `${root}/${key.slice(prefix.length)}`;
      const target = `/${bucket}/${uriEncode(key, { keepSlash: true })}`;
      const problem = isSafePath(path) ? await sendMember(deps, target, path, write) : 'Its name is not a safe path';
      if (problem !== undefined && ++omitted <= maxNamedOmissions) omissions.push(`${JSON.stringify(key)}: ${problem}`);
    }
    if (page.next === undefined) break;
    page = await listPage(deps, bucket, prefix, page.next);
  }
  if (omitted > 0) {
    const text = [`Objects that this archive lacks: ${omitted}`, ...omissions, ''].join('\n');
    for (const piece of tarPieces({ name: omissionsName, bytes: utf8(text) }, deps.clock.wallMs())) await write(piece);
  }
  await write(tarEnd);
  response.end();
}

/** Whether unpacking the path stays inside the folder on every system, and overwrites no other member. */
function isSafePath(path: string): boolean {
  return !/[\0\\]/.test(path) && path.split('/').every((segment) => !['', '.', '..'].includes(segment));
}

async function writeInTime(deps: Dependencies, response: ServerResponse, bytes: Uint8Array): Promise<void> {
  const { clock, limits, signal } = deps;
  const timeoutMs = new ClientWait(clock, limits).timeoutMs(bytes.byteLength);
  using tooLate = deadline(clock, timeoutMs, 'the client that takes the archive');
  await raceAbort(raceAbort(writeAndWait(response, bytes), signal), tooLate.signal);
}

async function getPatiently({ get, clock, signal }: Dependencies, target: string, receiver?: Receiver) {
  for (const delayMs of retryDelaysMs) {
    const reply = await get(target, receiver);
    if (reply.status !== 503) return reply;
    await clock.sleep(delayMs, { signal });
  }
  return await get(target, receiver);
}

/** Empty objects that stand for folders are left out. */
async function listPage(deps: Dependencies, bucket: string, prefix: string, token?: string) {
  const encode = (text: string) => uriEncode(text, { keepSlash: false });
  const after = token === undefined ? '' : `&continuation-token=${encode(token)}`;
  const reply = await getPatiently(deps, `/${bucket}?list-type=2&encoding-type=url&prefix=${encode(prefix)}${after}`);
  if (reply.status !== 200) throw failureOf(reply);
  const root = parseXml(reply.body);
  const keys = childrenOf(root, 'Contents').flatMap((object) => {
    const key = decodeURIComponent(textOf(object, 'Key'));
    return key.endsWith('/') && textOf(object, 'Size') === '0' ? [] : [key];
  });
  return { keys, next: findText(root, 'NextContinuationToken') };
}

/** Resolves with the reason if the user cannot read this object. */
async function sendMember(
  deps: Dependencies,
  target: string,
  name: string,
  write: (bytes: Uint8Array) => Promise<void>,
) {
  let size = 0;
  const reply = await getPatiently(deps, target, {
    write,
    begin: (headers) => {
      size = Number(headers['content-length']);
      return write(tarHeader({ name, size, modifiedAtMs: Date.parse(headers['last-modified'] ?? '') }));
    },
  });
  if (reply.status >= 400 && reply.status < 500) return failureOf(reply).message;
  if (reply.status !== 200) throw failureOf(reply);
  if (tarPadding(size) > 0) await write(tarEnd.subarray(0, tarPadding(size)));
  return undefined;
}

function failureOf({ status, body }: InnerReply): CopysetError {
  const codes = { 400: 'request.invalid', 403: 'access.denied', 404: 'not_found' } as const;
  return new CopysetError(codes[status as keyof typeof codes] ?? 'not_serving', textOf(parseXml(body), 'Message'));
}
