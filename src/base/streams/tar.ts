/**
 * Writes and reads tar archives in memory (POSIX.1-2017, "pax"). The libraries for tar work on streams or copy each
 * member, which costs more than storing a small object. They also skip what they do not understand, whereas an upload
 * must be refused.
 */
import { asBuffer, fromUtf8 } from '../bytes.ts';
import { CopysetError } from '../errors.ts';

/** `pax` has the records of the member's extended header, except those for its name and size. */
export type TarFile = { readonly name: string; readonly bytes: Uint8Array; readonly pax?: Record<string, string> };

/** `link` stands for hard and symbolic links, and `other` for devices, pipes and sparse files. */
export type TarMember = TarFile & { readonly type: 'file' | 'directory' | 'link' | 'other' };

const blockBytes = 512;
const maxNameBytes = 100;
/** Larger sizes do not fit into the eleven octal digits of a header. */
const maxPlainSize = 8 ** 11 - 1;
/** The extended headers of one member may have this size together, which bounds the work between two members. */
const maxExtensionBytes = 64 * 1024;
const offsets = { mode: 100, size: 124, time: 136, checksum: 148, type: 156, magic: 257, prefix: 345 } as const;
const posixMagic = 'ustar\x0000';

/** Two empty blocks end an archive. Nobody may change these bytes. */
export const tarEnd: Uint8Array = new Uint8Array(2 * blockBytes);

/** Returns the number of zeros that follow content of this size in bytes. */
export function tarPadding(size: number): number {
  return (blockBytes - (size % blockBytes)) % blockBytes;
}

/** Returns the pieces of a complete archive. They include the contents themselves, which are not copied. */
export function packTar(files: Iterable<TarFile>): Uint8Array[] {
  const pieces: Uint8Array[] = [];
  for (const file of files) pieces.push(...tarPieces(file));
  return [...pieces, tarEnd];
}

/** Returns the header, the content and the padding of one file, except for empty pieces. */
export function tarPieces({ name, bytes, pax }: TarFile, modifiedAtMs = 0): Uint8Array[] {
  const size = bytes.byteLength;
  const pieces = [tarHeader({ name, size, pax, modifiedAtMs }), bytes, tarEnd.subarray(0, tarPadding(size))];
  return pieces.filter(({ byteLength }) => byteLength > 0);
}

type Header = {
  readonly name: string;
  /** The size of the content in bytes. */
  readonly size: number;
  readonly modifiedAtMs: number;
  readonly pax?: TarFile['pax'] | undefined;
};

/** Returns all that precedes the content of a file. That includes an extended header only if it is needed. */
export function tarHeader({ name, size, modifiedAtMs, pax }: Header): Uint8Array {
  let records = Buffer.byteLength(name) > maxNameBytes ? paxRecord('path', name) : '';
  if (size > maxPlainSize) records += paxRecord('size', String(size));
  for (const key in pax) records += paxRecord(key, pax[key] as string);
  const recordBytes = Buffer.byteLength(records);
  const extensionBytes = records === '' ? 0 : blockBytes + recordBytes + tarPadding(recordBytes);
  const header = Buffer.allocUnsafe(extensionBytes + blockBytes).fill(0);
  if (records !== '') {
    writeBlock(header, 0, 'x', { name: 'PaxHeader', size: recordBytes, modifiedAtMs });
    header.write(records, blockBytes);
  }
  writeBlock(header, extensionBytes, '0', { name, size: size > maxPlainSize ? 0 : size, modifiedAtMs });
  return header;
}

/** The length at the beginning of a record includes its own digits. */
function paxRecord(key: string, value: string): string {
  const rest = ` ${key}=${value}\n`;
  const bytes = Buffer.byteLength(rest);
  return `${bytes + String(bytes + String(bytes).length).length}${rest}`;
}

function writeBlock(into: Buffer, at: number, type: string, { name, size, modifiedAtMs }: Header): void {
  into.write(name, at, maxNameBytes);
  const seconds = Math.min(Math.max(0, Math.floor(modifiedAtMs / 1000)), maxPlainSize);
  const numbers = `0000644\x000000000\x000000000\x00${octal(size, 11)}\0${octal(seconds, 11)}\0`;
  into.write(`${numbers}        ${type}`, at + offsets.mode, 'latin1');
  into.write(posixMagic, at + offsets.magic, 'latin1');
  into.write(`${octal(sumOf(into, at, at + offsets.magic + posixMagic.length), 6)}\0`, at + offsets.checksum, 'latin1');
}

function octal(value: number, digits: number): string {
  return value.toString(8).padStart(digits, '0');
}

function sumOf(bytes: Uint8Array, from: number, to: number): number {
  let sum = 0;
  for (let at = from; at < to; at++) sum += bytes[at] as number;
  return sum;
}

/** Returns the members, whose bytes are views of the archive. Throws `request.invalid` if it is cut or malformed. */
export function readTar(archive: Uint8Array): TarMember[] {
  return [...tarMembers(archive)];
}

const types: Readonly<Record<string, TarMember['type']>> = {
  '\0': 'file',
  0: 'file',
  1: 'link',
  2: 'link',
  5: 'directory',
  7: 'file',
};

/** Works like `readTar`, one member at a time. With `mayLackEnd`, the archive may also stop after any member. */
export function* tarMembers(archive: Uint8Array, { mayLackEnd = false } = {}): Generator<TarMember, void> {
  const bytes = asBuffer(archive);
  let extended: Record<string, string> | undefined;
  let memberAt = 0;
  for (let at = 0; !(mayLackEnd && memberAt === bytes.byteLength);) {
    if (at + blockBytes > bytes.byteLength) throw malformed('it is cut off');
    const sum = sumOf(bytes, at, at + blockBytes);
    if (sum === 0 && extended === undefined) return checkEnd(bytes.subarray(at));
    const stored = at + offsets.checksum;
    if (numberAt(bytes, stored, 8) !== sum - sumOf(bytes, stored, stored + 8) + 8 * 0x20)
      throw malformed(`there is no valid header at byte ${at}`);
    const flag = String.fromCharCode(bytes[at + offsets.type] as number);
    const isExtension = 'xgLK'.includes(flag);
    const size = (isExtension ? undefined : paxSize(extended)) ?? numberAt(bytes, at + offsets.size, 12);
    const end = at + blockBytes + size + tarPadding(size);
    if (!(end <= bytes.byteLength)) throw malformed(Number.isNaN(size) ? 'a size is invalid' : 'it is cut off');
    const content = bytes.subarray(at + blockBytes, at + blockBytes + size);
    if (isExtension) {
      if (end - memberAt > maxExtensionBytes) throw malformed(`the headers at byte ${memberAt} exceed 64 KiB`);
      // `K` is the target of a link, which no caller needs.
      if (flag === 'x') extended = readRecords(content, extended ?? {});
      else if (flag === 'g') checkGlobal(readRecords(content, {}));
      else if (flag === 'L') extended = { ...extended, path: textAt(content, 0, size) };
    } else {
      yield memberOf(extended?.path ?? nameAt(bytes, at), flag, content, extended);
      extended = undefined;
      memberAt = end;
    }
    at = end;
  }
}

function memberOf(name: string, flag: string, bytes: Uint8Array, extended: TarFile['pax']): TarMember {
  // The oldest format marks a directory only with its name.
  const type = flag === '\0' && name.endsWith('/') ? 'directory' : (types[flag] ?? 'other');
  if (extended === undefined) return { name, bytes, type };
  const { path: _, size: __, ...pax } = extended;
  const keys = Object.keys(pax);
  if (keys.length === 0) return { name, bytes, type };
  return { name, bytes, pax, type: keys.some((key) => key.startsWith('GNU.sparse.')) ? 'other' : type };
}

/** `git archive` puts its commit into a comment. Any other record is meant for all files, and must not be lost. */
function checkGlobal(records: Record<string, string>): void {
  const key = Object.keys(records).find((each) => each !== 'comment');
  if (key === undefined) return;
  const problem = `The archive has the global PAX record ${key.slice(0, 100)}, which is not supported`;
  throw new CopysetError('request.invalid', `${problem}; give it to each file, as with tar --pax-option=NAME:=VALUE`);
}

/** Data after the end is probably a second archive, whose files would be lost. */
function checkEnd(rest: Buffer): void {
  if (rest.byteLength < tarEnd.byteLength) throw malformed('it is cut off');
  // The first byte is zero, and this compares each of the others with the one before it.
  if (!rest.subarray(1).equals(rest.subarray(0, -1))) throw malformed('data follows its end');
}

function paxSize(extended: TarFile['pax']): number | undefined {
  const text = extended?.size;
  return text === undefined ? undefined : /^\d{1,15}$/.test(text) ? Number(text) : Number.NaN;
}

/** Returns NaN unless the field has octal digits, with optional padding. */
function numberAt(bytes: Buffer, from: number, length: number): number {
  let [at, value] = [from, 0];
  const end = from + length;
  while (at < end && bytes[at] === 0x20) at++;
  for (; at < end && bytes[at] !== 0 && bytes[at] !== 0x20; at++) {
    const digit = (bytes[at] as number) - 0x30;
    value = digit >= 0 && digit < 8 ? 8 * value + digit : Number.NaN;
  }
  return value;
}

function nameAt(bytes: Buffer, at: number): string {
  const name = textAt(bytes, at, maxNameBytes);
  if (bytes[at + offsets.prefix] === 0) return name;
  // GNU tar has another magic, and uses the place of the prefix for times.
  const isPosix = bytes.toString('latin1', at + offsets.magic, at + offsets.magic + posixMagic.length) === posixMagic;
  return isPosix ? `${textAt(bytes, at + offsets.prefix, 155)}/${name}` : name;
}

function textAt(bytes: Buffer, from: number, maxBytes: number): string {
  let end = from;
  while (end < from + maxBytes && bytes[end] !== 0) end++;
  const text = decode(bytes, from, end);
  if (text === undefined) throw malformed('a name is not valid UTF-8');
  return text;
}

/** Returns undefined for invalid UTF-8. The strict decoder is slow, so it runs only if the text may be invalid. */
function decode(bytes: Buffer, from: number, to: number): string | undefined {
  const text = bytes.toString('utf8', from, to);
  return text.includes('\ufffd') ? fromUtf8(bytes.subarray(from, to)) : text;
}

function readRecords(content: Buffer, records: Record<string, string>): Record<string, string> {
  for (let at = 0; at < content.byteLength;) {
    const space = content.indexOf(0x20, at);
    const end = at + Number(content.toString('latin1', at, Math.min(Math.max(space, at), at + 8)));
    const equals = content.indexOf(0x3d, space);
    if (!(space > at && equals > space + 1 && equals < end && content[end - 1] === 0x0a))
      throw malformed('an extended header is invalid');
    const key = content.toString('utf8', space + 1, equals);
    const value = decode(content, equals + 1, end - 1);
    if (value !== undefined) records[key] = value;
    // Extended attributes of files may be binary.
    else if (!key.includes('.xattr.')) throw malformed(`the extended header ${key} is not valid UTF-8`);
    at = end;
  }
  return records;
}

function malformed(problem: string): CopysetError {
  return new CopysetError('request.invalid', `This is no valid tar archive: ${problem}`);
}
