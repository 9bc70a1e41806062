/**
 * Builds the keys of records. A key consists of a prefix for the kind of record, followed by parts that sort in the
 * order that scans need. The prefixes are frozen and listed in docs/formats/catalog.md.
 */
import { present } from '../../../base/assert.ts';
import { prefixEnd, shortLivedBytes, totalBytes, writeHex } from '../../../base/bytes.ts';

export const keyPrefixes = {
  lease: 'A',
  bucket: 'B',
  bucketChanges: 'C',
  backupRun: 'd',
  repair: 'D',
  epoch: 'E',
  finished: 'F',
  growth: 'G',
  group: 'H',
  accessKey: 'I',
  bucketLog: 'J',
  cursor: 'K',
  layout: 'L',
  move: 'M',
  tombstone: 'N',
  object: 'O',
  part: 'P',
  quota: 'Q',
  stampBound: 'R',
  store: 'S',
  trash: 'T',
  upload: 'U',
  volume: 'V',
  volumePosition: 'W',
  jobPosition: 'X',
  dataKey: 'Y',
  bucketCount: 'a',
  damage: 'b',
  catalogCopy: 'c',
  usedKeys: 'm',
  date: 'n',
  slices: 'o',
  event: 'e',
  eventQueue: 'f',
  edge: 'g',
  history: 'h',
  site: 'i',
  lifecyclePass: 'z',
  logHead: 'j',
  link: 'l',
  linkReport: 'k',
  checkpointPass: 'p',
  contentCount: 'q',
  repository: 'r',
  endedTokens: 's',
  undo: 'u',
  verification: 'v',
  target: 't',
  appLock: 'x',
  lockLedger: 'y',
} as const;

export type RecordKind = keyof typeof keyPrefixes;

export function keyOf(kind: RecordKind, ...parts: readonly Uint8Array[]): Uint8Array {
  const key = shortLivedBytes(1 + totalBytes(parts));
  key[0] = keyPrefixes[kind].charCodeAt(0);
  let at = 1;
  for (const part of parts) {
    key.set(part, at);
    at += part.byteLength;
  }
  return key;
}

/** All keys that start with these parts. */
export function rangeOf(kind: RecordKind, ...parts: readonly Uint8Array[]): { from: Uint8Array; to: Uint8Array } {
  const from = keyOf(kind, ...parts);
  return { from, to: present(prefixEnd(from), 'the end of a prefix') };
}

export function idKey(id: string): Uint8Array {
  return writeHex(id, new Uint8Array(id.length / 2));
}

/** Encodes the text as UTF-8. Most names are ASCII, and copying those in a loop avoids a call into native code. */
export function textKey(text: string): Uint8Array {
  const bytes = shortLivedBytes(text.length);
  for (let at = 0; at < text.length; at++) {
    const code = text.charCodeAt(at);
    if (code > 0x7f) return Buffer.from(text);
    bytes[at] = code;
  }
  return bytes;
}

export function uint16Key(value: number): Uint8Array {
  return Uint8Array.of(value >> 8, value & 0xff);
}

/** Encodes a number as eight bytes that sort in descending order, so that scans return the newest record first. */
export function descendingKey(value: number): Uint8Array {
  const bytes = Buffer.allocUnsafe(8);
  bytes.writeBigUInt64BE(0xffff_ffff_ffff_ffffn - BigInt(value));
  return new Uint8Array(bytes);
}

/**
 * Ends a text inside a key, so that the text sorts before longer texts that start with it. The text must not contain
 * NUL.
 */
export const terminator: Uint8Array = Uint8Array.of(0);
