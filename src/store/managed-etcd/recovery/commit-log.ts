/**
 * A follower hears that an entry is committed only after it has stored it, and a client may hear that first. etcd's
 * `--force-new-cluster` drops the entries that a member does not know to be committed, and no flag keeps them. So this
 * file appends one record to a copy of the member's log, which declares them committed. A new leader does the same.
 *
 * The format is that of etcd's package `wal`. Each record is a protobuf message behind a header with its length, and is
 * padded to eight bytes. Its CRC continues that of the previous record.
 */
import { appendFile, readdir, readFile, truncate } from 'node:fs/promises';
import { join } from 'node:path';
import { BinaryReader, BinaryWriter, WireType } from '@bufbuild/protobuf/wire';
import { CopysetError } from '../../../base/errors.ts';
import { crc32c } from '../../../base/hash/hash.ts';

const types = { entry: 2n, state: 3n, firstCrc: 4n };
const headerBytes = 8;
const sectorBytes = 512;

/** The vote is a member id, and `commit` is the index of the last entry that is known to be committed. */
type State = { readonly term: bigint; readonly vote: bigint; readonly commit: bigint };
type LogEnd = { readonly offset: number; readonly crc: number; readonly state?: State; readonly lastIndex?: bigint };

/** `folder` is a copy of a stopped member. Rejects with `catalog.damaged` if its newest log file is damaged. */
export async function commitWholeLog(folder: string): Promise<void> {
  const logs = join(folder, 'member/wal');
  const names = (await readdir(logs)).filter((name) => name.endsWith('.wal'));
  const name = names.sort().at(-1);
  // etcd itself says what is wrong if there is no log.
  if (name === undefined) return;
  const path = join(logs, name);
  // A file without entries has the index of the next one in its name.
  const beforeFile = BigInt(`0x${/-([0-9a-f]{16})\./.exec(name)?.[1] ?? 0}`) - 1n;
  const { offset, crc, state, lastIndex = beforeFile } = findEnd(await readFile(path), name);
  if (state === undefined || lastIndex <= state.commit) return;
  const data = encode([state.term, state.vote, lastIndex]).finish();
  const record = encode([types.state, BigInt(crc32c(data, crc))])
    .tag(3, WireType.LengthDelimited)
    .bytes(data)
    .finish();
  const padding = -record.length & 7;
  const frame = Buffer.alloc(headerBytes + record.length + padding);
  frame.writeUInt32LE(record.length);
  frame[7] = padding === 0 ? 0 : 0x80 | padding;
  frame.set(record, headerBytes);
  await truncate(path, offset);
  await appendFile(path, frame);
}

function findEnd(file: Buffer, name: string): LogEnd {
  let end: LogEnd = { offset: 0, crc: 0 };
  // The unused part of a file has only zeros.
  while (end.offset + headerBytes <= file.length && file.readBigUInt64LE(end.offset) !== 0n) {
    const start = end.offset + headerBytes;
    const length = file.readUInt32LE(end.offset);
    const offset = start + length + (-length & 7);
    const next = withRecord({ ...end, offset }, file.subarray(start, start + length));
    if (next === undefined && isTorn(file, start, offset)) break;
    if (next === undefined) throw new CopysetError('catalog.damaged', `its log ${name} is damaged at byte ${start}`);
    end = next;
  }
  return end;
}

/** Returns undefined if the record is not intact. */
function withRecord(end: LogEnd, record: Uint8Array): LogEnd | undefined {
  const { numbers: [type, storedCrc = 0n] = [], bytes } = decode(record) ?? {};
  const crc = Number(storedCrc);
  if (type === types.firstCrc) return { ...end, crc };
  if (type === undefined || crc !== (bytes === undefined ? end.crc : crc32c(bytes, end.crc))) return undefined;
  const [first = 0n, second = 0n, third = 0n] = (bytes && decode(bytes)?.numbers) ?? [];
  if (type === types.state) return { ...end, crc, state: { term: first, vote: second, commit: third } };
  return type === types.entry ? { ...end, crc, lastIndex: third } : { ...end, crc };
}

/** A power cut leaves empty sectors in a record that was not synced, and so was never confirmed to the leader. */
function isTorn(file: Buffer, start: number, end: number): boolean {
  // A write that was cut short ends the file. If unused space follows, the length itself is damaged.
  if (end > file.length) return file.subarray(-sectorBytes).some((byte) => byte !== 0);
  for (let from = start; from < end; from += sectorBytes - (from % sectorBytes)) {
    const part = file.subarray(from, Math.min(end, from + sectorBytes - (from % sectorBytes)));
    if (part.every((byte) => byte === 0)) return true;
  }
  return false;
}

/** These messages have some numbers, beginning with field 1, and at most one field of bytes. */
function decode(message: Uint8Array): { numbers: (bigint | undefined)[]; bytes: Uint8Array | undefined } | undefined {
  const reader = new BinaryReader(message);
  const numbers: bigint[] = [];
  let bytes: Uint8Array | undefined;
  try {
    while (reader.pos < reader.len) {
      const [field, wireType] = reader.tag();
      if (wireType === WireType.Varint) numbers[field - 1] = BigInt(reader.uint64());
      else bytes = reader.bytes();
    }
  } catch {
    return undefined; // The caller decides whether the record is torn or damaged.
  }
  return { numbers, bytes };
}

function encode(numbers: readonly bigint[]): BinaryWriter {
  const writer = new BinaryWriter();
  for (const [at, number] of numbers.entries()) writer.tag(at + 1, WireType.Varint).uint64(number);
  return writer;
}
