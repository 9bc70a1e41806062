/** Builds the xorbs and shards that a client sends, including those that no real client would send. */
import { hash } from 'node:crypto';
import type { Term } from '../../../../src/features/hub/xet/shard.ts';

export function chunkOf(stored: Uint8Array, encoding = 0, plainBytes = stored.byteLength): Buffer {
  const header = Buffer.alloc(8);
  header.writeUIntLE(stored.byteLength, 1, 3);
  header.writeUInt8(encoding, 4);
  header.writeUIntLE(plainBytes, 5, 3);
  return Buffer.concat([header, stored]);
}

/** A xorb of raw chunks. `term` names some of its chunks, and has their content. */
export function xorbOf(...chunks: readonly Uint8Array[]) {
  const body = Buffer.concat(chunks.map((chunk) => chunkOf(chunk)));
  const name = hash('sha256', body);
  const term = (first = 0, end = chunks.length) => {
    const content = Buffer.concat(chunks.slice(first, end));
    return { xorb: name, first, end, bytes: content.byteLength, content };
  };
  return { name, body, term };
}

export type TestFile = { readonly sha256: string; readonly terms: readonly Term[] };

export function fileOf(...terms: readonly (Term & { readonly content: Buffer })[]) {
  const content = Buffer.concat(terms.map((term) => term.content));
  return { sha256: hash('sha256', content), terms, content };
}

function record(digits: string, ...numbers: readonly number[]): Buffer {
  const bytes = Buffer.alloc(48);
  Buffer.from(digits, 'hex').swap64().copy(bytes);
  for (const [at, number] of numbers.entries()) bytes.writeUInt32LE(number, 32 + 4 * at);
  return bytes;
}

/** Each xorb is announced with `chunks` chunks, which only adds to the size of the shard. */
export function shardOf(files: readonly TestFile[], xorbs: readonly string[], chunks = 1): Buffer {
  const header = record('', 2);
  header.write('HFRepoMetaData\0');
  header.write('556967456a7b815783a5bdd95ccdd14aa9', 15, 'hex');
  const fileRecords = ({ sha256, terms }: TestFile) => [
    record('', 0xc0000000, terms.length),
    ...terms.map(({ xorb, bytes, first, end }) => record(xorb, 0, bytes, first, end)),
    Buffer.alloc(48 * terms.length),
    record(sha256),
  ];
  const xorbRecords = (name: string) => [record(name, 0, chunks), Buffer.alloc(48 * chunks)];
  const end = record('f'.repeat(64));
  return Buffer.concat([header, ...files.flatMap(fileRecords), end, ...xorbs.flatMap(xorbRecords), end]);
}
