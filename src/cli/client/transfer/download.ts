/**
 * Downloads an object into a partial file, which is renamed when it is complete, verified and durable. An interrupted
 * download continues if the object has not changed.
 *
 * A download writes and publishes only a file that no other one can write. If the earlier download may still be
 * running, its partial file is therefore replaced with a copy. The earlier download then fails.
 */
import { hash, randomUUID } from 'node:crypto';
import { type BigIntStats, fstatSync, lstatSync, renameSync, rmSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { allDone } from '../../../base/async/promises.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import { maxSmallBytes, type S3ListedObject, type S3ObjectInfo, type S3Path } from '../../../clients/s3/client.ts';
import { fingerprintOf, Verifier } from '../../../clients/transfer/checksums.ts';
import type { Outcome, TransferContext } from '../../../clients/transfer/transfer.ts';
import { toCommandError } from '../../common/report-error.ts';
import { printS3Location } from '../../common/s3-location.ts';
import { Directories, type Directory } from './directories.ts';
import { isOnlyOpener, keepsStamps, stampOf } from './file-stamps.ts';
import type { LocalFile } from './local-file.ts';
import { readPieces, type Write } from './read-pieces.ts';

const pieceBytes = 8 * 2 ** 20;
/** The disk starts to save after this many bytes, so that the last sync has little to do. */
const syncEveryBytes = 64 * 2 ** 20;
const maxNameBytes = 255;

/** Matches the names of unfinished downloads. */
export const partialFile = /\.[0-9a-f]{16}\.part$/;

type Writing = Pick<TransferContext, 'onBytes'> & {
  readonly directories?: Directories;
  /** Gets the stamp of a verified file, unless a later change might leave it the same. */
  readonly onStamp?: ((stamp: string, etag: string) => void) | undefined;
};

/** What a download reads. */
export type RemoteFile = {
  readonly url: string;
  readonly bytes: number;
  /** Changes whenever the content changes. */
  readonly etag: string;
  /** A new file with such content is accessible only to its owner. */
  readonly isEncrypted?: boolean;
  /** It has not seen any content yet. It is undefined if the source has no checksum. */
  readonly verifier: Verifier | undefined;
  /** Passes the content from the offset `from` to `write`, in order. */
  readonly read: (from: number, write: Write) => Promise<void>;
  /** Whether `read` costs nothing, so that there is no need to resume. */
  readonly isInMemory?: boolean;
  readonly modifiedAtMs?: number | undefined;
};

/**
 * Downloads an object to `target`, whose directory must exist. If a file is replaced, its permissions are preserved.
 */
export function downloadObject(
  listed: S3Path & S3ListedObject,
  target: string,
  context: TransferContext & Writing,
): Promise<Outcome> {
  const source = { bucket: listed.bucket, key: listed.key };
  const describe = async (): Promise<RemoteFile> => {
    const { info, content } = await fetchSmall(listed, context);
    const fingerprint = await fingerprintOf(context.client, { path: source, info });
    return {
      url: printS3Location(source),
      bytes: info.bytes,
      etag: info.etag,
      isEncrypted: info.encryption !== undefined,
      verifier: fingerprint && new Verifier(fingerprint),
      read: (from, write) =>
        content ? write(content.subarray(from)) : readPieces({ source, info, from }, write, context),
      isInMemory: content !== undefined,
      // Only a listing has the milliseconds.
      modifiedAtMs: info.etag === listed.etag ? listed.modifiedAtMs : undefined,
    };
  };
  return downloadFile(describe, target, context);
}

/** Reads the metadata of an object, and also the content if it is small and still as it was listed. */
async function fetchSmall(
  { bucket, key, bytes, etag }: S3Path & S3ListedObject,
  { client }: TransferContext,
): Promise<{ readonly info: S3ObjectInfo; readonly content?: Uint8Array }> {
  try {
    if (bytes <= maxSmallBytes) return await client.getSmall({ bucket, key }, { bytes, ifMatch: etag });
  } catch (error) {
    if (!isCopysetError(error, 'precondition_failed', 'request.too_large')) throw error;
  }
  return { info: await client.head({ bucket, key }, { withChecksum: true }) };
}

/** Works like `downloadObject` for any source. `describe` is called only if the target can be written. */
export async function downloadFile(
  describe: () => Promise<RemoteFile>,
  target: string,
  { directories = new Directories(), onBytes, onStamp }: Writing,
): Promise<Outcome> {
  const directory = await directories.around(target);
  const replaces = await directory.calls.stat(target);
  if (replaces?.isFile() === false) {
    const problem = replaces.isDirectory() ? 'a directory; remove it and try again' : 'not a file; use `copyset cat`';
    throw new CopysetError('request.invalid', `cannot write ${target}: it is ${problem}`);
  }
  if (replaces !== undefined) await directory.refuseStoreFiles();
  const remote = await describe();
  try {
    const place = { directory, target, partial: partPath(target, remote) };
    const resumedBytes = await save({ remote, replaces }, place, { onBytes, onStamp });
    await directory.sync();
    return { bytes: remote.bytes, resumedBytes, etag: remote.etag };
  } catch (error) {
    throw toCommandError(error, `cannot write ${target}`);
  }
}

type Place = { readonly directory: Directory; readonly partial: string; readonly target: string };
type Download = { readonly remote: RemoteFile; readonly replaces: BigIntStats | undefined };

/** Writes and publishes the file. Returns how many bytes came from an earlier download. */
async function save(download: Download, place: Place, { onBytes, onStamp }: Writing): Promise<number> {
  const { remote, replaces } = download;
  const { directory, partial, target } = place;
  const opened = await openPartial(place, remote, replaces === undefined && !remote.isEncrypted ? 0o666 : 0o600);
  await using earlier = opened.earlier;
  await using file = opened.file;
  try {
    const resumedBytes = await fill(file, { ...download, earlier }, onBytes);
    if (remote.modifiedAtMs !== undefined) await file.setModified(remote.modifiedAtMs);
    const before = await file.stat();
    await publish(file, place);
    // The file has the object's time. Any write since then has changed that, however soon it came.
    const isDated = remote.modifiedAtMs !== undefined && remote.verifier !== undefined;
    const after = onStamp && isDated && keepsStamps(directory, before) ? await file.stat() : undefined;
    if (after?.mtimeNs === before.mtimeNs) onStamp?.(stampOf(after), remote.etag);
    return resumedBytes;
  } catch (error) {
    const isUseless = isCopysetError(error, 'request.digest_mismatch');
    if (isUseless && file.fd !== -1 && isAt(file, partial)) await rm(partial, { force: true });
    throw (error as NodeJS.ErrnoException).code === 'ENOENT' ? overtaken(target) : error;
  }
}

/** `earlier` is the partial file of an earlier download. Either it is `file` itself, or it no longer has a name. */
async function openPartial(place: Place, remote: RemoteFile, mode: number) {
  const { directory, partial, target } = place;
  const create = () =>
    directory.open(partial, 'wx', mode).catch((error: NodeJS.ErrnoException) => {
      if (error.code !== 'EEXIST') throw error;
    });
  const fresh = await create();
  if (fresh) return { file: fresh, earlier: undefined };
  // Hundreds of small objects must not each wait for a second descriptor.
  const isWorthIt = remote.isInMemory !== true;
  const abandoned = isWorthIt && directory.isLocal ? await openIfAbandoned(place, remote) : undefined;
  if (abandoned !== undefined) return { file: abandoned, earlier: abandoned };
  await using opened = new AsyncDisposableStack();
  const earlier = isWorthIt ? opened.use(await directory.open(partial, 'r').catch(() => undefined)) : undefined;
  await rm(partial, { force: true });
  const file = await create();
  if (!file) throw overtaken(target);
  opened.move();
  return { file, earlier };
}

/** Opens the partial file if no other download has it open. A copy would need as much space again. */
async function openIfAbandoned({ directory, partial }: Place, remote: RemoteFile): Promise<LocalFile | undefined> {
  await using opened = new AsyncDisposableStack();
  const file = opened.use(await directory.open(partial, 'r+').catch(() => undefined));
  if (file === undefined || !isOnlyOpener(file)) return undefined;
  const { size, nlink, uid } = await file.stat();
  const isOwn = nlink === 1n && Number(uid) === process.geteuid?.();
  // The earlier download may have published the file just before it closed it.
  if (!isAt(file, partial) || !isOwn || size > remote.bytes) return undefined;
  opened.move();
  return file;
}

function overtaken(target: string): CopysetError {
  return new CopysetError('conflict', `another process is writing to ${target}; try again when it has finished`);
}

/** Both numbers are read now, because a FUSE mount may change the inode number of an open file. */
function isAt(file: LocalFile, path: string): boolean {
  return lstatSync(path, { bigint: true, throwIfNoEntry: false })?.ino === fstatSync(file.fd, { bigint: true }).ino;
}

/**
 * Another download can replace `partial` at any moment, so the deciding check uses a random name. On a local disk,
 * the calls are synchronous, so that an interruption hardly ever leaves a file with that name.
 */
async function publish(file: LocalFile, { directory, partial, target }: Place): Promise<void> {
  if (!isAt(file, partial)) throw overtaken(target);
  const own = partial.replace(partialFile, `.${randomUUID().replaceAll('-', '').slice(-16)}.part`);
  renameSync(partial, own);
  try {
    if (!isAt(file, own)) throw overtaken(target);
    // Some mounts ignore a sync, and report a failed write only when the file is closed.
    if (!directory.isLocal) await file[Symbol.asyncDispose]();
    renameSync(own, target);
  } catch (error) {
    rmSync(own, { force: true });
    throw error;
  }
}

/**
 * Returns the path of the partial file. The path depends on the object's version, so that the download starts over if
 * the object has been replaced.
 */
function partPath(target: string, { etag, bytes }: RemoteFile): string {
  let name = basename(target);
  const version = hash('sha256', `${etag} ${bytes} ${name}`).slice(0, 16);
  const ending = `.${version}.part`;
  while (Buffer.byteLength(name + ending) > maxNameBytes) name = name.slice(0, -1);
  return join(dirname(target), name + ending);
}

/** Completes the partial file. Returns how many bytes came from the earlier one. */
async function fill(
  file: LocalFile,
  { remote, earlier, replaces }: Download & { readonly earlier: LocalFile | undefined },
  onBytes: Writing['onBytes'],
): Promise<number> {
  const { verifier } = remote;
  let [offset, syncedAt] = [0, 0];
  let syncing: Promise<void> | undefined;
  const accept: Write = async (bytes) => {
    offset += bytes.byteLength;
    await verifier?.add(bytes);
    onBytes(bytes.byteLength);
  };
  const copy: Write = (bytes) => file.write(bytes, offset).then(() => accept(bytes));
  const write: Write = async (bytes) => {
    await allDone([file.write(bytes, offset), accept(bytes)]);
    if (offset - syncedAt < syncEveryBytes) return;
    // Linux reports a failed write to only one sync, so the result of each one counts.
    await syncing;
    syncedAt = offset;
    syncing = file.sync();
    syncing.catch(() => undefined);
  };
  if (earlier !== undefined) {
    // If the disk has no space for a copy, closing the earlier file frees some, and the rest is downloaded again.
    await readEarlier(earlier, remote, earlier === file ? accept : copy).catch(() => undefined);
    if (earlier !== file) await earlier[Symbol.asyncDispose]();
  }
  const there = offset;
  await remote.read(there, write);
  if ((await verifier?.matches()) === false) {
    throw new CopysetError(
      'request.digest_mismatch',
      `the content of ${remote.url} does not match the checksum from its upload; download it again`,
    );
  }
  if (offset !== remote.bytes)
    throw new CopysetError('conflict', `${remote.url} has ${offset} bytes, not ${remote.bytes}; download it again`);
  if (replaces !== undefined) await copyPermissions(replaces, file);
  await syncing;
  await file.sync();
  return there;
}

async function readEarlier(earlier: LocalFile, remote: RemoteFile, write: Write): Promise<void> {
  const size = Number((await earlier.stat()).size);
  if (size > remote.bytes) return;
  for (let at = 0; at < size;) {
    const buffer = Buffer.allocUnsafe(Math.min(pieceBytes, size - at));
    const bytesRead = await earlier.read(buffer, at);
    if (bytesRead === 0) return;
    await write(buffer.subarray(0, bytesRead));
    at += bytesRead;
  }
}

/**
 * Copies the owner and mode of the replaced file as far as possible. Only root may change the owner, and some file
 * systems have no permissions. If the mode cannot be set, the new file stays accessible only to its owner.
 */
async function copyPermissions({ uid, gid, mode }: BigIntStats, file: LocalFile): Promise<void> {
  await file
    .chown(Number(uid), Number(gid))
    .catch(() => file.chown(-1, Number(gid)))
    .catch(() => undefined);
  await file.chmod(Number(mode) & 0o777).catch(() => undefined);
}
