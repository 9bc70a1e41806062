/**
 * The content of a commit. It is two JSON documents, with a line for each file so that they can be read in steps; see
 * docs/formats/checkpoints.md. Any writer of the run can store such an object, so a reader checks all that it uses.
 */

import { compareBytes, copyOf, emptyBytes, hex, utf8 } from '../../base/bytes.ts';
import { CopysetError } from '../../base/errors.ts';
import type { PooledBuffer } from '../../base/streams/byte-source.ts';
import { KiB } from '../../base/units.ts';
import { type ChecksumValue, checksumKinds } from '../s3/checksum.ts';
import { ownFolder } from './commit-keys.ts';
import { type Provenance, parseProvenance } from './provenance.ts';

export type Header = Provenance & {
  /** The name of the checkpoint's object, or of its folder with the final slash. */
  readonly checkpoint: string;
  readonly step: number;
  readonly fileCount: number;
  readonly bytes: number;
};

export type CommittedFile = { readonly name: string; readonly bytes: number; readonly etag: string };

/** A commit reads its files several times, and must end before its client gives up. */
export const maxFiles = 100_000;
const maxNameBytes = 255;
const maxKeyBytes = 1024;
const maxEtagLength = 128;
/** A key has 1,024 bytes, and JSON may need six characters for each. */
export const maxLineBytes = 8 * KiB;

const lastLine = ']}';

/** Returns why this cannot be the name of a checkpoint, as the end of a sentence about it. */
export function problemOfName(name: string): string | undefined {
  if (!/^[^/]+\/?$/.test(name) || name === ownFolder) return 'is not an object or a subfolder of a run';
  if (utf8(name).byteLength > maxNameBytes || /[\p{Cc}\p{Cs}]/u.test(name))
    return `must have a name of at most ${maxNameBytes} bytes, without control characters`;
  return undefined;
}

export function printHeader({ checkpoint, step, fileCount, bytes, data, notes }: Header): string {
  return `${JSON.stringify({ checkpoint, step, fileCount, bytes, data, notes }).slice(0, -1)},"files":[`;
}

/** The text includes what separates the file from the previous line. */
export function printFile({ name, bytes, etag }: CommittedFile, index: number): string {
  return `${index === 0 ? '' : ','}\n${JSON.stringify([name, bytes, etag])}`;
}

export const trailer = `\n${lastLine}\n`;

export const checksumsHeader = '{"checksums":[';

/** Like `printFile`, for the second document. The checksum is undefined if the store knows none of the whole file. */
export function printChecksum(checksum: ChecksumValue | undefined, index: number): string {
  return `${index === 0 ? '' : ','}\n${checksum === undefined ? null : `"${checksum.kind}:${hex(checksum.digest)}"`}`;
}

export type CheckedFile = CommittedFile & { readonly checksum: ChecksumValue | undefined };

/** Reads a whole commit, with its checksums. Rejects with `format.damaged`. */
export async function readCheckedFiles(bytes: Uint8Array): Promise<CheckedFile[]> {
  async function* content() {
    yield { bytes, release: () => undefined };
  }
  const files = await Array.fromAsync(readFiles(content()));
  const second = new TextDecoder().decode(bytes).split(`${trailer}${checksumsHeader}`)[1];
  const checksums =
    second === undefined ? [] : (parseJson(checksumsHeader + second) as { checksums: unknown[] }).checksums;
  return files.map((file, at) => {
    const [name, digest = ''] = String(checksums[at]).split(':');
    const kind = checksumKinds.find((each) => each === name);
    return { ...file, checksum: kind && { kind, digest: Buffer.from(digest, 'hex') } };
  });
}

/** Reads only the first line. Rejects with `format.damaged` about the `commit` if that is no header. */
export async function readHeader(content: AsyncIterable<PooledBuffer>): Promise<Header> {
  for await (const line of linesOf(content)) return parseHeader(line);
  throw malformed();
}

/** Yields the files. Rejects with `format.damaged`, possibly after the last one, if they do not fit the header. */
export async function* readFiles(content: AsyncIterable<PooledBuffer>): AsyncGenerator<CommittedFile> {
  let header: Header | undefined;
  let [count, bytes, previous] = [0, 0, emptyBytes];
  for await (const line of linesOf(content)) {
    if (header === undefined) {
      header = parseHeader(line);
      continue;
    }
    if (count === header.fileCount && bytes === header.bytes && line === lastLine) return;
    const file = parseFile(line, header);
    const name = utf8(file.name);
    if (count === header.fileCount || compareBytes(name, previous) <= 0) break;
    count++;
    bytes += file.bytes;
    previous = name;
    yield file;
  }
  throw malformed();
}

function parseHeader(line: string): Header {
  const fields = (parseJson(`${line}${lastLine}`) ?? {}) as Record<string, unknown>;
  const { checkpoint, step, fileCount, bytes } = fields;
  if (typeof checkpoint !== 'string' || problemOfName(checkpoint) !== undefined) throw malformed();
  if (!isCount(step) || !isCount(bytes) || !isCount(fileCount)) throw malformed();
  const provenance = parseProvenance(fields);
  if (bytes === 0 || fileCount > maxFiles || provenance === undefined) throw malformed();
  return { checkpoint, step, fileCount, bytes, ...provenance };
}

function parseFile(line: string, { checkpoint }: Header): CommittedFile {
  const fields = parseJson(line.endsWith(',') ? line.slice(0, -1) : line);
  const [name, bytes, etag]: unknown[] = Array.isArray(fields) && fields.length === 3 ? fields : [];
  if (typeof name !== 'string' || !isCount(bytes) || typeof etag !== 'string') throw malformed();
  if (Buffer.byteLength(name) > maxKeyBytes || etag.length > maxEtagLength) throw malformed();
  if (checkpoint.endsWith('/') ? !name.startsWith(checkpoint) : name !== checkpoint) throw malformed();
  return { name, bytes, etag };
}

function parseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    throw malformed();
  }
}

function isCount(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 0;
}

/** The content is decoded in small slices, so that no step takes long. */
async function* linesOf(content: AsyncIterable<PooledBuffer>): AsyncGenerator<string> {
  const decoder = new TextDecoder();
  let rest = '';
  for await (const buffer of content) {
    try {
      for (let at = 0; at < buffer.bytes.byteLength; at += maxLineBytes) {
        const slice = copyOf(buffer.bytes.subarray(at, at + maxLineBytes));
        const lines = (rest + decoder.decode(slice, { stream: true })).split('\n');
        rest = lines.pop() ?? '';
        yield* lines;
        if (rest.length > maxLineBytes) throw malformed();
      }
    } finally {
      buffer.release();
    }
  }
}

function malformed(): CopysetError {
  return new CopysetError('format.damaged', 'the object is no commit', { details: { what: 'commit' } });
}
