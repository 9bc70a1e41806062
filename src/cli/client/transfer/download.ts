/**
 * Downloads an object into a partial file, which is renamed when it is complete, verified and durable. An interrupted
 * download continues if the object has not changed.
 *
 * A download writes and publishes only a file that no other one can write. If the earlier download may still be
 * running, its partial file is therefore replaced with a copy. The earlier download then fails.
 */
import { createHash, randomBytes } from 'node:crypto';
import { fstatSync, lstatSync, renameSync, rmSync, type Stats } from 'node:fs';
import { type FileHandle, open, rm, stat } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import type { Permit } from '../../../base/async/semaphore.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import { libc } from '../../../base/os/libc.ts';
import type { S3ObjectInfo, S3Path } from '../../../clients/s3/client.ts';
import { fingerprintOf, Verifier } from '../../../clients/transfer/checksums.ts';
import type { Outcome, TransferContext } from '../../../clients/transfer/transfer.ts';
import { toCommandError } from '../../common/report-error.ts';
import { printS3Location } from '../../common/s3-location.ts';
import { fileSystemOf } from './file-systems.ts';
import { refuseStoreFiles } from './store-files.ts';
import { syncDirectory } from './target-directory.ts';

const pieceBytes = 8 * 2 ** 20;
const maxNameBytes = 255;

/** Matches the names of unfinished downloads. */
export const partialFile = /\.[0-9a-f]{16}\.part$/;

type DownloadContext = TransferContext & {
  /** Called with the path of the completed partial file, before that file replaces the target. */
  readonly beforeRename: (partial: string, object: S3ObjectInfo) => Promise<void>;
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
  /** Called with the path of the completed partial file. If the call rejects, the target is left unchanged. */
  readonly check?: (partial: string) => Promise<void> | undefined;
};

type Write = (bytes: Uint8Array) => Promise<void>;

/**
 * Downloads an object to `target`, whose directory must exist. If a file is replaced, its permissions are preserved.
 */
export function downloadObject(source: S3Path, target: string, context: DownloadContext): Promise<Outcome> {
  const describe = async (): Promise<RemoteFile> => {
    const info = await context.client.head(source, { withChecksum: true });
    const fingerprint = await fingerprintOf(context.client, { path: source, info });
    return {
      url: printS3Location(source),
      bytes: info.bytes,
      etag: info.etag,
      isEncrypted: info.encryption !== undefined,
      verifier: fingerprint && new Verifier(fingerprint),
      read: (from, write) => readPieces({ source, info, from }, write, context),
      check: (partial) => context.beforeRename(partial, info),
    };
  };
  return downloadFile(describe, target, context);
}

/** Works like `downloadObject` for any source. `describe` is called only if the target can be written. */
export async function downloadFile(
  describe: () => Promise<RemoteFile>,
  target: string,
  context: Pick<DownloadContext, 'onBytes'>,
): Promise<Outcome> {
  const found = await stat(target).catch(() => undefined);
  if (found?.isFile() === false) {
    const problem = found.isDirectory() ? 'a directory; remove it and try again' : 'not a file; use `copyset cat`';
    throw new CopysetError('request.invalid', `cannot write ${target}: it is ${problem}`);
  }
  if (found !== undefined) await refuseStoreFiles(dirname(target));
  const remote = await describe();
  const partial = partPath(target, remote);
  try {
    const isLocal = (await fileSystemOf(dirname(target)).catch(() => undefined)) === 'local';
    const abandoned = isLocal ? await openIfAbandoned(partial, remote) : undefined;
    await using earlier = abandoned ? undefined : await open(partial, 'r').catch(() => undefined);
    const mode = found === undefined && !remote.isEncrypted ? 0o666 : 0o600;
    await using file = abandoned ?? (await createAnew(partial, target, mode));
    try {
      const resumedBytes = await fill(file, { remote, earlier: abandoned ?? earlier, replaces: found }, context);
      await remote.check?.(partial);
      await publish(file, { partial, target, isLocal });
      await syncDirectory(dirname(target));
      return { bytes: remote.bytes, resumedBytes, etag: remote.etag };
    } catch (error) {
      const isUseless = isCopysetError(error, 'request.digest_mismatch');
      if (isUseless && file.fd !== -1 && isAt(file, partial)) await rm(partial, { force: true });
      throw (error as NodeJS.ErrnoException).code === 'ENOENT' ? overtaken(target) : error;
    }
  } catch (error) {
    throw toCommandError(error, `cannot write ${target}`);
  }
}

/** Opens the partial file if no other download has it open. A copy would need as much space again. */
async function openIfAbandoned(partial: string, remote: RemoteFile): Promise<FileHandle | undefined> {
  await using opened = new AsyncDisposableStack();
  const file = opened.use(await open(partial, 'r+').catch(() => undefined));
  if (file === undefined || libc?.isOnlyOpener(file.fd) !== true) return undefined;
  const { size, nlink, uid } = await file.stat({ bigint: true });
  const isOwn = nlink === 1n && Number(uid) === process.geteuid?.();
  // The earlier download may have published the file just before it closed it.
  if (!isAt(file, partial) || !isOwn || size > remote.bytes) return undefined;
  opened.move();
  return file;
}

async function createAnew(partial: string, target: string, mode: number): Promise<FileHandle> {
  await rm(partial, { force: true });
  return await open(partial, 'wx', mode).catch((error) => {
    throw error.code === 'EEXIST' ? overtaken(target) : error;
  });
}

function overtaken(target: string): CopysetError {
  return new CopysetError('conflict', `another process is writing to ${target}; try again when it has finished`);
}

/** Both numbers are read now, because a FUSE mount may change the inode number of an open file. */
function isAt(file: FileHandle, path: string): boolean {
  return lstatSync(path, { bigint: true, throwIfNoEntry: false })?.ino === fstatSync(file.fd, { bigint: true }).ino;
}

type Destination = { readonly partial: string; readonly target: string; readonly isLocal: boolean };

/**
 * Another download can replace `partial` at any moment, so the deciding check uses a random name. On a local disk,
 * the calls are synchronous, so that an interruption hardly ever leaves a file with that name.
 */
async function publish(file: FileHandle, { partial, target, isLocal }: Destination): Promise<void> {
  if (!isAt(file, partial)) throw overtaken(target);
  const own = partial.replace(partialFile, `.${randomBytes(8).toString('hex')}.part`);
  renameSync(partial, own);
  try {
    if (!isAt(file, own)) throw overtaken(target);
    // Some mounts ignore a sync, and report a failed write only when the file is closed.
    if (!isLocal) await file.close();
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
  const version = createHash('sha256').update(`${etag} ${bytes} ${name}`).digest('hex').slice(0, 16);
  const ending = `.${version}.part`;
  while (Buffer.byteLength(name + ending) > maxNameBytes) name = name.slice(0, -1);
  return join(dirname(target), name + ending);
}

type Download = {
  readonly remote: RemoteFile;
  /** The partial file of an earlier download. Either it is the one to fill, or it no longer has a name. */
  readonly earlier: FileHandle | undefined;
  readonly replaces: Stats | undefined;
};

/** Completes the partial file. Returns how many bytes came from the earlier one. */
async function fill(
  file: FileHandle,
  { remote, earlier, replaces }: Download,
  { onBytes }: Pick<TransferContext, 'onBytes'>,
): Promise<number> {
  const { verifier } = remote;
  let offset = 0;
  const accept: Write = async (bytes) => {
    offset += bytes.byteLength;
    await verifier?.add(bytes);
    onBytes(bytes.byteLength);
  };
  const write: Write = (bytes) => writeAt(file, bytes, offset).then(() => accept(bytes));
  if (earlier !== undefined) {
    // If the disk has no space for a copy, closing the earlier file frees some, and the rest is downloaded again.
    await readEarlier(earlier, remote, earlier === file ? accept : write).catch(() => undefined);
    if (earlier !== file) await earlier.close();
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
  await file.sync();
  return there;
}

async function readEarlier(earlier: FileHandle, remote: RemoteFile, write: Write): Promise<void> {
  const { size } = await earlier.stat();
  if (size > remote.bytes) return;
  for (let at = 0; at < size;) {
    const buffer = Buffer.allocUnsafe(Math.min(pieceBytes, size - at));
    const { bytesRead } = await earlier.read(buffer, 0, buffer.byteLength, at);
    if (bytesRead === 0) return;
    await write(buffer.subarray(0, bytesRead));
    at += bytesRead;
  }
}

async function writeAt(file: FileHandle, bytes: Uint8Array, offset: number): Promise<void> {
  for (let done = 0; done < bytes.byteLength;)
    done += (await file.write(bytes, done, bytes.byteLength - done, offset + done)).bytesWritten;
}

/**
 * Copies the owner and mode of the replaced file as far as possible. Only root may change the owner, and some file
 * systems have no permissions. If the mode cannot be set, the new file stays accessible only to its owner.
 */
async function copyPermissions({ uid, gid, mode }: Stats, file: FileHandle): Promise<void> {
  await file
    .chown(uid, gid)
    .catch(() => file.chown(-1, gid))
    .catch(() => undefined);
  await file.chmod(mode & 0o777).catch(() => undefined);
}

type Remainder = { readonly source: S3Path; readonly info: S3ObjectInfo; readonly from: number };
type Piece = { readonly bytes: Uint8Array; readonly permit: Permit };

/** Fetches several pieces in parallel and writes them in order. */
async function readPieces({ source, info, from }: Remainder, write: Write, context: TransferContext): Promise<void> {
  const { client, pieces } = context;
  const failed = new AbortController();
  const fetchPiece = async (at: number): Promise<Piece> => {
    const permit = await pieces.acquire(1, failed);
    const range = { from: at, to: Math.min(info.bytes, at + pieceBytes) };
    try {
      const wanted = { range, ifMatch: info.etag, maxBytes: pieceBytes, signal: failed.signal };
      return { bytes: await client.getBytes(source, wanted), permit };
    } catch (error) {
      permit.release();
      throw error;
    }
  };
  const writePiece = async (piece: Promise<Piece>) => {
    const { bytes, permit } = await piece;
    using _ = permit;
    await write(bytes);
  };
  const ahead: Promise<Piece>[] = [];
  try {
    for (let at = from; at < info.bytes; at += pieceBytes) {
      const piece = fetchPiece(at);
      // A failure is reported later, when `writePiece` awaits this piece.
      piece.catch(() => undefined);
      ahead.push(piece);
      if (ahead.length >= pieces.capacity) await writePiece(ahead.shift() as Promise<Piece>);
    }
    while (ahead.length > 0) await writePiece(ahead.shift() as Promise<Piece>);
  } finally {
    failed.abort();
    for (const left of await Promise.allSettled(ahead)) if (left.status === 'fulfilled') left.value.permit.release();
  }
}
