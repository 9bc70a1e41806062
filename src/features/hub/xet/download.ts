/**
 * Serves files over Xet, because the Python client refuses to download more than 50 GB over plain HTTP.
 *
 * 1. The client asks for a token, and gets a `casUrl` that names the commit.
 * 2. It asks for the reconstruction of a range of the file, which is a list of chunks in xorbs.
 * 3. It downloads those chunks. No xorb is stored: xorb `n` is the `n`th slice of the file, and its chunks are raw.
 *
 * This relies on the client not verifying Xet hashes. See huggingface.co/docs/xet/download-protocol.
 */

import type { Reply } from '../../../api/s3/operation.ts';
import { contentRange, parseRange } from '../../../api/s3/operations/objects.ts';
import { filtering } from '../../../base/async/computation.ts';
import { computeInSteps, Steps } from '../../../base/async/steps.ts';
import { hex, utf8 } from '../../../base/bytes.ts';
import { sha256 } from '../../../base/hash/hash.ts';
import { type PooledBuffer, unpooled } from '../../../base/streams/byte-source.ts';
import { GiB, KiB } from '../../../base/units.ts';
import { resolveRange } from '../../../store/object/info.ts';
import type { BodySource } from '../../../store/object/store.ts';
import { hubError } from '../errors.ts';
import { findRevision, keysToRead } from '../lookup.ts';
import { jsonReply } from '../replies.ts';
import type { HubCall, Route } from '../route.ts';
import { findFile, readFile } from '../routes/download.ts';
import { ExactReader } from './exact-reader.ts';
import { tokenReply, xetRepository, xetScope } from './tokens.ts';
import { chunkHeaderBytes, newRawChunk } from './xorb.ts';

const chunkBytes = 64 * KiB;
const framedChunkBytes = chunkHeaderBytes + chunkBytes;
const xorbBytes = 1024 * chunkBytes;
/** A reconstruction grows with its range, and the writer of a commit can claim any size for a file. */
const maxRangeBytes = 128 * GiB;
/** A client may fetch a xorb long after it has got the reconstruction, and those URLs end with its token. */
const lifetimeMs = 24 * 3600_000;

async function issueToken(call: HubCall): Promise<Reply> {
  const { repository, commit } = await findRevision(call);
  return tokenReply(call, xetScope('read', repository), commit.id, lifetimeMs);
}

/** Several paths may have the same content. It is enough that the sender may read one of them. */
async function findByHash(call: HubCall) {
  const params = { ...call.params, ...xetRepository(call) };
  const { repository, commit } = await findRevision({ ...call, params });
  const { hash = '' } = call.params;
  const files = await computeInSteps(filtering(commit.files, (file) => file.sha256 === hash));
  let path = files[0]?.path;
  if (path === undefined) throw hubError('EntryNotFound', `${repository.id} has no file ${hash} in this revision`);
  for (const other of files.slice(1, 100))
    if (await call.may('s3:GetObject', ...keysToRead({ repository, commit }, other))) path = other.path;
  return { ...(await findFile({ ...call, params: { ...params, path } })), hash };
}

/** The client asks for ranges until it gets status 416. */
async function reconstruct(call: HubCall): Promise<Reply> {
  const { repository, commit, file, hash } = await findByHash(call);
  const { from, to } = resolveRange(parseRange(call.headers.get('range')), file.size);
  if (to - from > maxRangeBytes)
    throw hubError('BadRequest', `A reconstruction covers at most ${maxRangeBytes} bytes. Ask for a smaller range`);
  const scope = `${xetScope('read', repository)}/${commit.id}/xorbs/${hash}`;
  // The client sends no Authorization header to these URLs.
  const token = call.scopedToken(scope, lifetimeMs)?.token;
  const terms: object[] = [];
  const fetches: Record<string, object[]> = {};
  const steps = new Steps(call.clock);
  for (let number = Math.floor(from / xorbBytes); number * xorbBytes < to; number++) {
    if (steps.isPauseDue()) await steps.pause(call.bucket.options);
    const xorbAt = number * xorbBytes;
    const start = Math.floor(Math.max(0, from - xorbAt) / chunkBytes);
    const end = Math.ceil(Math.min(xorbBytes, to - xorbAt) / chunkBytes);
    const endBytes = Math.min(end * chunkBytes, file.size - xorbAt);
    const name = hex(sha256(utf8(`${hash} ${xorbBytes} ${chunkBytes} ${number}`)));
    const url = `${call.endpoint}${scope}/${number}${token === undefined ? '' : `?token=${token}`}`;
    const bytes = { start: start * framedChunkBytes, end: framedBytes(endBytes) - 1 };
    terms.push({ hash: name, range: { start, end }, unpacked_length: endBytes - start * chunkBytes });
    fetches[name] = [{ range: { start, end }, url, url_range: bytes }];
  }
  const reconstruction = { offset_into_first_range: from % chunkBytes, terms, fetch_info: fetches };
  return jsonReply(reconstruction, { 'cache-control': 'no-store' });
}

async function sendXorb(call: HubCall): Promise<Reply> {
  const found = await findByHash(call);
  const { number = '' } = call.params;
  const xorbAt = Number(number) * xorbBytes;
  if (!/^\d+$/.test(number) || xorbAt >= found.file.size) throw hubError('EntryNotFound', 'There is no such xorb');
  const size = framedBytes(Math.min(xorbBytes, found.file.size - xorbAt));
  const asked = parseRange(call.headers.get('range'));
  const range = resolveRange(asked, size);
  if (range.from % framedChunkBytes !== 0 || (range.to % framedChunkBytes !== 0 && range.to !== size))
    throw hubError('BadRequest', 'The range must consist of whole chunks');
  const [first, end] = [xorbAt + plainBytes(range.from), xorbAt + plainBytes(range.to)];
  const source = await readFile(call, found, { kind: 'from', first, last: end - 1 });
  const buffers = frameChunks(source.buffers, end - first);
  const reader = { buffers, pieces: () => buffers, whole: () => undefined };
  const headers = {
    'content-type': 'application/octet-stream',
    ...(asked !== undefined && { 'content-range': contentRange(range, size) }),
  };
  const body = { kind: 'buffers', bytes: range.to - range.from, reader } as const;
  return { status: asked === undefined ? 200 : 206, headers, body };
}

/** The size of the first `bytes` bytes of a slice, with the headers of their chunks. */
function framedBytes(bytes: number): number {
  return bytes + chunkHeaderBytes * Math.ceil(bytes / chunkBytes);
}

/** The inverse of `framedBytes`. */
function plainBytes(framed: number): number {
  return framed - chunkHeaderBytes * Math.ceil(framed / framedChunkBytes);
}

async function* frameChunks(source: BodySource, bytes: number): AsyncGenerator<PooledBuffer> {
  await using reader = new ExactReader(source, 'The file');
  while (reader.position < bytes) {
    const chunk = newRawChunk(Math.min(chunkBytes, bytes - reader.position));
    await reader.fill(chunk.subarray(chunkHeaderBytes));
    yield unpooled(chunk);
  }
}

const cas = '/xet/read/:type/:name/:revision';

/** The client tries `/v2/reconstructions` first, and falls back to version 1 after status 404. */
export const xetDownloadRoutes: readonly Route[] = [
  { name: 'HubXetReadToken', methods: ['GET'], path: '/api/:type/:id/xet-read-token/:revision', handle: issueToken },
  { name: 'HubXetReconstruct', methods: ['GET'], path: `${cas}/v1/reconstructions/:hash`, handle: reconstruct },
  { name: 'HubXetDownload', methods: ['GET'], path: `${cas}/xorbs/:hash/:number`, handle: sendXorb },
];
