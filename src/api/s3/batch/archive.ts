/** Receives an uploaded tar archive, and turns its files into entries. */
import { posix } from 'node:path';
import { promisify } from 'node:util';
import { constants, gunzip, zstdDecompress } from 'node:zlib';
import { type Computation, joining } from '../../../base/async/computation.ts';
import { computeInSteps } from '../../../base/async/steps.ts';
import { hex } from '../../../base/bytes.ts';
import { type TarMember, tarMembers } from '../../../base/streams/tar.ts';
import { MiB } from '../../../base/units.ts';
import { maxArchiveBytes, maxBatchEntries, paxHeaderPrefix } from '../../../contracts/s3/batch.ts';
import { maxKeyBytes } from '../../../contracts/s3/names.ts';
import { type Payload, readDocument } from '../body.ts';
import { s3Error } from '../errors.ts';
import { type HeaderFields, headerText } from '../request.ts';
import type { Hold } from '../transfer-memory.ts';
import type { Entry, EntryRunner } from './contract.ts';
import { tooManyEntries } from './entries.ts';

const decompressing = { maxOutputLength: maxArchiveBytes, chunkSize: MiB / 4 };
/** The decoder allocates the window that a frame asks for, which may be 128 MiB by default. */
const zstdOptions = { ...decompressing, params: { [constants.ZSTD_d_windowLogMax]: Math.log2(maxArchiveBytes) } };

type Compression = { readonly name: string; readonly magic: string; unpack?(bytes: Uint8Array): Promise<Uint8Array> };

const compressions: readonly Compression[] = [
  { name: 'gzip', magic: '1f8b08', unpack: (bytes) => promisify(gunzip)(bytes, decompressing) },
  { name: 'zstd', magic: '28b52ffd', unpack: (bytes) => promisify(zstdDecompress)(bytes, zstdOptions) },
  { name: 'LZ4', magic: '04224d18' },
  { name: 'S2 or Snappy', magic: 'ff060000' },
  { name: 'xz', magic: 'fd377a585a' },
  { name: 'zip', magic: '504b0304' },
  // The first three bytes alone could begin the name of a file.
  ...[1, 2, 3, 4, 5, 6, 7, 8, 9].map((level) => ({ name: 'bzip2', magic: `425a683${level}314159265359` })),
];

function compressionOf(bytes: Uint8Array): Compression | undefined {
  const start = hex(bytes.subarray(0, 10));
  return compressions.find(({ magic }) => start.startsWith(magic));
}

type Receiving = {
  readonly body: Payload;
  readonly runner: Pick<EntryRunner<never>, 'holdArchive' | 'payForUnpacked'>;
  readonly held: DisposableStack;
  /** Whether an uncompressed archive may stop after any member. It may then have been cut before it was sent. */
  readonly mayLackEnd: boolean;
};

/** `sent` is the body, and `members` are those of the archive in it. */
type Received = { readonly sent: Uint8Array; readonly members: Iterable<TarMember> };

/** Resolves when the whole body is verified. The result is valid until `held`, which gets its memory, is disposed. */
export async function receiveArchive({ body, runner, held, mayLackEnd }: Receiving): Promise<Received> {
  let hold: Hold | undefined;
  let arrivedBytes = 0;
  const pieces = await readDocument(body, (piece) => {
    const mayGrow = () => piece.byteLength < 4 || compressionOf(piece) !== undefined;
    hold ??= held.use(runner.holdArchive(mayGrow() ? maxArchiveBytes : (body.declaredBytes ?? maxArchiveBytes)));
    arrivedBytes += piece.byteLength;
    return hold.cover(arrivedBytes);
  });
  const sent = await computeInSteps(joining(pieces));
  // An archive outlives the young generation, so without this, every few batches would cause a full collection.
  held.defer(() => sent.buffer.transfer(0));
  const compression = compressionOf(sent);
  if (compression === undefined) return { sent, members: tarMembers(sent, { mayLackEnd }) };
  await hold?.cover(maxArchiveBytes);
  const unpacked = await unpack(sent, compression);
  await runner.payForUnpacked(unpacked.byteLength - sent.byteLength);
  return { sent, members: tarMembers(unpacked) };
}

async function unpack(bytes: Uint8Array, compression: Compression): Promise<Uint8Array> {
  const { name } = compression;
  if (compression.unpack === undefined)
    throw s3Error('InvalidRequest', `Archives that are compressed with ${name} are not supported; use gzip or zstd`);
  return await compression.unpack(bytes).catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'ERR_BUFFER_TOO_LARGE')
      throw s3Error('EntityTooLarge', `The unpacked archive is larger than ${maxArchiveBytes} bytes; split it`);
    throw s3Error('InvalidRequest', `The archive cannot be unpacked with ${name}: ${error.message}`);
  });
}

/** Returns the key of a member, or undefined if the member is left out. */
export type Naming = (member: TarMember) => string | undefined;

export const exactNames: Naming = ({ type, name }) => (type === 'file' ? name : undefined);

const prefixHeader = 'x-amz-meta-minio-snowball-prefix';
const ignoreDirsHeader = 'x-amz-meta-minio-snowball-ignore-dirs';
export const minioHeaders: readonly string[] = [prefixHeader, ignoreDirsHeader];

/** As in MinIO, names are paths below a prefix, and a directory becomes an empty object. */
export function minioNames(headers: HeaderFields): Naming {
  const prefix = headerText(headers.get(prefixHeader) ?? '');
  if (prefix === undefined) throw s3Error('InvalidArgument', `The header ${prefixHeader} is not valid UTF-8`);
  const folder = posix.join('/', prefix, '/');
  const ignoresDirectories = headers.get(ignoreDirsHeader)?.toLowerCase() === 'true';
  return ({ type, name }) => {
    if (name.split('/').includes('..'))
      throw s3Error('InvalidRequest', `The name ${name.slice(0, 1024)} in the archive must not contain ".."`);
    const path = posix.join(folder, name, type === 'directory' ? '/' : '');
    return type === 'directory' && (ignoresDirectories || path === folder) ? undefined : path.slice(1);
  };
}

/** Rejects unless the whole archive is well-formed, and has only files and directories. */
export function entriesIn(members: Iterable<TarMember>, naming: Naming): Promise<Entry[]> {
  return computeInSteps(collecting(members, naming));
}

function* collecting(members: Iterable<TarMember>, naming: Naming): Computation<Entry[]> {
  const entries: Entry[] = [];
  for (const member of members) {
    const { type, name, bytes: content, pax } = member;
    if (type === 'link' || type === 'other') {
      const kind = type === 'link' ? 'a link' : 'a device, a pipe or a sparse file';
      throw s3Error(
        'InvalidRequest',
        `An archive can have only files and folders, but ${name.slice(0, 1024)} is ${kind}`,
      );
    }
    const key = naming(member);
    // The index repeats each key, and JSON takes up to six bytes for a character. It must fit the archive's memory.
    if (key !== undefined && Buffer.byteLength(key) > maxKeyBytes)
      throw s3Error('KeyTooLongError', `The key ${key.slice(0, 100)}... is longer than ${maxKeyBytes} bytes`);
    if (key !== undefined && entries.push({ key, content, headers: pax && headersIn(pax) }) > maxBatchEntries)
      throw tooManyEntries();
    yield;
  }
  return entries;
}

function headersIn(pax: Readonly<Record<string, string>>): Record<string, string> {
  const records = Object.entries(pax).filter(([name]) => name.startsWith(paxHeaderPrefix));
  return Object.fromEntries(records.map(([name, value]) => [name.slice(paxHeaderPrefix.length), value]));
}
