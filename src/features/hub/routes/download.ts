/** Sends the files of a commit. They take the same path from the disks to the client as those of an S3 download. */

import { checkReadConditions, isRangeOutdated } from '../../../api/s3/fields/conditions.ts';
import { emptyReply, type Reply, textReply } from '../../../api/s3/operation.ts';
import { contentRange, parseRange } from '../../../api/s3/operations/objects.ts';
import { fileKey, type HubFile, hashOf, lfsPointer } from '../../../contracts/hub/documents.ts';
import { hashMetadata } from '../../../contracts/hub/layout.ts';
import { resolveRange } from '../../../store/object/info.ts';
import type { ObjectInfo, ObjectReader, RangeRequest } from '../../../store/object/store.ts';
import { hubError } from '../errors.ts';
import { orMissing } from '../hub-bucket.ts';
import { fileAt, findRevision, keysToRead } from '../lookup.ts';
import { hadMismatch } from '../mirror/mismatches.ts';
import type { HubCall, Route } from '../route.ts';
import { xetHeaders } from '../xet/advertise.ts';

/** Finds the file that the route's parameters name, and checks that the sender may read it. */
export async function findFile(call: HubCall) {
  const { repository, commit } = await findRevision(call);
  const { path = '' } = call.params;
  const file = fileAt(commit, path);
  if (file === undefined)
    throw hubError('EntryNotFound', `${repository.id} has no file ${path} in this revision`, { commit: commit.id });
  await call.require('s3:GetObject', ...keysToRead({ repository, commit }, file));
  return { repository, commit, file, key: fileKey(repository, commit, file) };
}

/** As in Git, the raw content of a large file is its pointer. */
async function rawFile(call: HubCall): Promise<Reply> {
  const found = await findFile(call);
  const { sha256, size, oid } = found.file;
  if (sha256 === undefined) return await sendFile(call, found);
  const reply = textReply('text/plain', lfsPointer({ sha256, size }));
  return { ...reply, headers: { ...reply.headers, etag: `"${oid}"`, 'x-repo-commit': found.commit.id } };
}

async function resolveFile(call: HubCall): Promise<Reply> {
  return await sendFile(call, await findFile(call));
}

type FoundFile = Awaited<ReturnType<typeof findFile>>;

async function sendFile(call: HubCall, found: FoundFile): Promise<Reply> {
  const { commit, file } = found;
  // A branch can be moved to an older commit, so no date proves that a file is unchanged.
  const validators = { etag: hashOf(file), modifiedAtMs: Number.POSITIVE_INFINITY };
  if (checkReadConditions(call.headers, validators) === 'not-modified')
    return emptyReply(304, { etag: `"${validators.etag}"`, 'x-repo-commit': commit.id });
  const isWhole = file.size === 0 || isRangeOutdated(call.headers, validators);
  const asked = isWhole ? undefined : await trustedRange(call, found);
  const range = resolveRange(asked, file.size);
  const bytes = range.to - range.from;
  const status = asked === undefined ? 200 : 206;
  const headers = {
    ...fileHeaders(file),
    ...xetHeaders(call, found, file),
    'x-repo-commit': commit.id,
    'content-length': String(bytes),
    ...(asked !== undefined && { 'content-range': contentRange(range, file.size) }),
  };
  if (call.method === 'HEAD') return emptyReply(status, headers);
  return { status, headers, body: { kind: 'buffers', bytes, reader: await readFile(call, found, asked) } };
}

/** Ignores the range of a client that may be resuming a wrong file. */
async function trustedRange(call: HubCall, { repository: place, file }: FoundFile): Promise<RangeRequest | undefined> {
  const range = parseRange(call.headers.get('range'));
  const isResumed = range?.kind === 'from' && range.last === undefined && place.document.upstream !== undefined;
  return isResumed && (await hadMismatch(call.bucket, { place, file })) ? undefined : range;
}

export async function readFile(call: HubCall, found: FoundFile, range: RangeRequest | undefined) {
  const { repository, commit, key, file } = found;
  const reader = await openFile(call, { key, file, range });
  if (reader === undefined && repository.document.upstream !== undefined) {
    const { type, id, isPrivate } = repository;
    const target = { place: { type, id, isPrivate }, commit: commit.id, file };
    if (call.fetchFile !== undefined) return await call.fetchFile(target, resolveRange(range, file.size));
    const problem = `${file.path} of ${id} has not been fetched, and this server may not fetch it`;
    throw hubError(
      'FileDamaged',
      `${problem}. Its options hub-upstream and hub-repositories decide that, and whether the namespace is local`,
    );
  }
  if (reader === undefined) {
    const problem = `s3://${call.bucket.name}/${key} was deleted or replaced over S3`;
    throw hubError('FileDamaged', `${problem}. Restore that object, or upload the file in a new commit`);
  }
  return reader;
}

function fileHeaders(file: HubFile): Record<string, string> {
  const etag = `"${hashOf(file)}"`;
  return {
    etag,
    'accept-ranges': 'bytes',
    'content-type': 'application/octet-stream',
    ...(file.sha256 !== undefined && { 'x-linked-etag': etag, 'x-linked-size': String(file.size) }),
    // The JavaScript client learns the size from a range request, and fails if an empty file gets status 416.
    ...(file.size === 0 && { 'content-range': 'bytes */0' }),
  };
}

type StoredFile = { readonly key: string; readonly file: HubFile; readonly range?: RangeRequest | undefined };

/** Resolves with undefined if the object is missing, or is not the file that the commit names. */
export async function openFile({ bucket }: HubCall, stored: StoredFile): Promise<ObjectReader | undefined> {
  const { key, file, range } = stored;
  const reader = await orMissing(bucket.store.get(bucket.name, key, { ...bucket.options, range }));
  if (reader === undefined || holdsFile(reader.info, file)) return reader;
  await reader.buffers[Symbol.asyncIterator]().return?.();
  return undefined;
}

/** The Python client does not verify what it downloads, so the server must notice an object that was replaced. */
export function holdsFile({ bytes, headers }: ObjectInfo, file: HubFile): boolean {
  return bytes === file.size && headers.metadata[hashMetadata] === hashOf(file);
}

export const downloadRoutes: readonly Route[] = [
  { name: 'HubDownload', methods: ['GET', 'HEAD'], path: '/:repo/resolve/:revision/:path', handle: resolveFile },
  { name: 'HubDownload', methods: ['GET', 'HEAD'], path: '/:repo/raw/:revision/:path', handle: rawFile },
];
