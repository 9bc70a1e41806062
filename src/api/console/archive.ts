/**
 * Sends a folder as a tar archive. It lists and reads with S3 requests of the user, one at a time, so permissions,
 * limits and the audit log apply as to any client, and no object is held in memory.
 */
import type { ServerResponse } from 'node:http';
import { raceAbort } from '../../base/async/abort.ts';
import { utf8 } from '../../base/bytes.ts';
import { type Clock, deadline } from '../../base/clock.ts';
import { CopysetError, throwIfBug } from '../../base/errors.ts';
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

/** `root` is the name of the folder in the archive. */
type Folder = { readonly bucket: string; readonly prefix: string; readonly root: string };
type Page = { readonly keys: readonly string[]; readonly next: string | undefined };
/** `owedBytes` is the part of the current member's content and padding that has not been written. */
type Output = { readonly write: (bytes: Uint8Array) => Promise<void>; owedBytes: number };

/** This file lies beside the folder, so no object can have its name. */
const omissionsName = 'MISSING-FILES.txt';
const failureName = 'DOWNLOAD-FAILED';
/** The errors that concern only one object. `InvalidRequest` says that it needs a customer's key. */
const objectErrorCodes: readonly string[] = [
  'AccessDenied',
  'NoSuchKey',
  'InvalidRequest',
  'KMS.DisabledException',
  'KMS.NotFoundException',
];
const maxNamedOmissions = 1000;
/** A team that has reached its limits is asked to slow down. */
const retryDelaysMs = [500, 1000, 2000, 4000, 8000];

const encode = (text: string) => uriEncode(text, { keepSlash: false });

/** After a failure, the caller must reset the connection, so that the browser does not report a finished download. */
export async function sendArchive(deps: Dependencies, url: URL, response: ServerResponse): Promise<void> {
  const [bucket, prefix] = [url.searchParams.get('bucket') ?? '', url.searchParams.get('prefix') ?? ''];
  checkBucketName(bucket);
  if (!prefix.endsWith('/')) throw new CopysetError('request.invalid', 'prefix must be a folder with its final slash');
  const name = prefix.split('/').at(-2) ?? '';
  const root = isSafePath(name) && name !== omissionsName ? name : bucket;
  const folder = { bucket, prefix, root };
  const page = await listPage(deps, folder);
  const disposition = attachment(`/${encode(root)}.tar`);
  response.writeHead(200, { 'content-type': 'application/x-tar', 'content-disposition': disposition });
  const output: Output = { write: (bytes) => writeInTime(deps, response, bytes), owedBytes: 0 };
  try {
    await sendMembers(deps, folder, page, output);
  } catch (error) {
    // tar accepts an archive that stops between two members. Within a member, this header could pass for its content.
    const unfinished = tarHeader({ name: failureName, size: 1, modifiedAtMs: deps.clock.wallMs() });
    if (output.owedBytes === 0) await output.write(unfinished).catch(throwIfBug);
    throw error;
  }
  await output.write(tarEnd);
  response.end();
}

async function sendMembers(deps: Dependencies, folder: Folder, first: Page, output: Output): Promise<void> {
  const omissions: string[] = [];
  let omitted = 0;
  for (let page = first; ;) {
    for (const key of page.keys) {
      const path = `${folder.root}/${key.slice(folder.prefix.length)}`;
      const target = `/${folder.bucket}/${uriEncode(key, { keepSlash: true })}`;
      let problem: string | undefined;
      if (!isSafePath(path)) problem = 'Its name is not a safe path';
      else if (await isAlsoFolder(deps, folder, page, key)) problem = 'A folder has the same name';
      else problem = await sendMember(deps, target, path, output);
      if (problem !== undefined && ++omitted <= maxNamedOmissions) omissions.push(`${JSON.stringify(key)}: ${problem}`);
    }
    if (page.next === undefined) break;
    page = await listPage(deps, folder, `&continuation-token=${encode(page.next)}`);
  }
  if (omitted === 0) return;
  const bytes = utf8([`Objects that this archive lacks: ${omitted}`, ...omissions, ''].join('\n'));
  await output.write(Buffer.concat(tarPieces({ name: omissionsName, bytes }, deps.clock.wallMs())));
}

/** Keys such as `x.txt` sort between `x` and `x/y`, so the folder may begin on a later page. */
async function isAlsoFolder(deps: Dependencies, folder: Folder, page: Page, key: string): Promise<boolean> {
  const inner = `${key}/`;
  const isInside = (other: string) => other.startsWith(inner);
  if (page.keys.some(isInside)) return true;
  if (page.next === undefined || !page.keys.at(-1)?.startsWith(key)) return false;
  return (await listPage(deps, folder, `&start-after=${encode(inner)}`)).keys.some(isInside);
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
async function listPage(deps: Dependencies, { bucket, prefix }: Folder, after = ''): Promise<Page> {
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
async function sendMember(deps: Dependencies, target: string, name: string, output: Output) {
  const write = (bytes: Uint8Array) => {
    output.owedBytes -= bytes.byteLength;
    return output.write(bytes);
  };
  let size = 0;
  const reply = await getPatiently(deps, target, {
    write,
    begin: (headers) => {
      size = Number(headers['content-length']);
      output.owedBytes = size + tarPadding(size);
      return output.write(tarHeader({ name, size, modifiedAtMs: Date.parse(headers['last-modified'] ?? '') }));
    },
  });
  if (reply.status !== 200) {
    const code = textOf(parseXml(reply.body), 'Code');
    if (objectErrorCodes.includes(code)) return failureOf(reply).message;
    throw failureOf(reply);
  }
  if (tarPadding(size) > 0) await write(tarEnd.subarray(0, tarPadding(size)));
  return undefined;
}

function failureOf({ status, body }: InnerReply): CopysetError {
  const codes = { 400: 'request.invalid', 403: 'access.denied', 404: 'not_found' } as const;
  return new CopysetError(codes[status as keyof typeof codes] ?? 'not_serving', textOf(parseXml(body), 'Message'));
}
