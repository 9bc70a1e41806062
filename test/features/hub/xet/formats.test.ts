/** The parsers of Xet get valid and damaged input, in pieces of any size. */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { isHubError } from '../../../../src/features/hub/errors.ts';
import { decompressFrame } from '../../../../src/features/hub/xet/lz4.ts';
import { readShard, termsOf } from '../../../../src/features/hub/xet/shard.ts';
import { decodeChunk, locateChunks, XorbIndexer } from '../../../../src/features/hub/xet/xorb.ts';
import type { BodySource } from '../../../../src/store/object/store.ts';
import { chunkOf, shardOf, xorbOf } from './messages.ts';

const u32 = (number: number) => Buffer.from(Uint32Array.of(number).buffer);

/** The bytes that continue a length that does not fit into the four bits of a token. */
const longLength = (length: number) =>
  length < 15 ? [] : [...Array<number>(Math.floor((length - 15) / 255)).fill(255), (length - 15) % 255];

const literals = fc.uint8Array({ minLength: 1, maxLength: 600, size: 'max' });
const sequences = fc.array(fc.record({ literals, distance: fc.nat(), extra: fc.nat(700) }));

/** A frame with a raw and a compressed block, with any optional fields, together with its content. */
const frames = fc.tuple(literals, sequences, literals, fc.nat(7)).map(([raw, list, last, options]) => {
  const [content, block] = [[...raw], [] as number[]];
  const addLiterals = (bytes: Uint8Array, extra: number) => {
    block.push((Math.min(15, bytes.length) << 4) | Math.min(15, extra), ...longLength(bytes.length), ...bytes);
    content.push(...bytes);
  };
  for (const sequence of list) {
    addLiterals(sequence.literals, sequence.extra);
    const distance = 1 + (sequence.distance % content.length);
    block.push(distance & 255, distance >> 8, ...longLength(sequence.extra));
    for (let n = 0; n < sequence.extra + 4; n++) content.push(content.at(-distance) ?? 0);
  }
  addLiterals(last, 0);
  const optional = (bit: number, bytes: number) => Buffer.alloc(options & bit ? bytes : 0);
  const frame = Buffer.concat([
    ...[u32(0x184d2204), Buffer.of(0x40 | (options << 2), 0x40), optional(2, 8), Buffer.of(0)],
    ...[u32(2 ** 31 + raw.length), raw, optional(4, 4), u32(block.length), Buffer.from(block), optional(4, 4)],
    ...[u32(0), optional(1, 4)],
  ]);
  return { frame, content: Buffer.from(content) };
});

const damages = fc
  .tuple(fc.array(fc.tuple(fc.nat(), fc.oneof(fc.nat(255), fc.constant(255))), { maxLength: 4 }), fc.option(fc.nat()))
  .map(([changes, cut]) => (valid: Buffer) => {
    const bytes = Buffer.from(valid);
    for (const [at, byte] of changes) bytes[at % bytes.length] = byte;
    return cut === null || cut % 2 === 0 ? bytes : bytes.subarray(0, cut % bytes.length);
  });

/** Runs a parser on pieces of the bytes. It must release each piece once, and may only reject with a client error. */
async function parse<T>(bytes: Buffer, pieceBytes: number, parser: (source: BodySource) => Promise<T>) {
  let held = 0;
  async function* pieces() {
    for (let at = 0; at < bytes.length; at += pieceBytes) {
      held += 1;
      yield { bytes: bytes.subarray(at, at + pieceBytes), release: () => void held-- };
    }
  }
  const result = await parser(pieces()).catch(ignoreClientError);
  expect(held).toBe(0);
  return result;
}

function ignoreClientError(error: unknown): undefined {
  if (!isHubError(error, 'BadRequest', 'TooLarge')) throw error;
  return undefined;
}

const pieceSizes = fc.integer({ min: 1, max: 700 });

test('an LZ4 frame is decoded, but only into memory of exactly its size', async () => {
  await fc.assert(
    fc.property(frames, ({ frame, content }) => {
      const output = Buffer.alloc(content.length);
      decompressFrame(frame, output);
      expect(output.equals(content)).toBe(true);
      for (const more of [-1, 1]) expect(() => decompressFrame(frame, Buffer.alloc(content.length + more))).toThrow();
    }),
  );
});

test('a damaged LZ4 frame is refused, or gives a result that does not depend on what the memory held', async () => {
  const decode = (frame: Buffer, output: Buffer) => {
    try {
      decompressFrame(frame, output);
      return output.toString('hex');
    } catch (error) {
      return ignoreClientError(error);
    }
  };
  await fc.assert(
    fc.property(frames, damages, ({ frame, content: { length } }, damage) => {
      expect(decode(damage(frame), Buffer.alloc(length, 1))).toBe(decode(damage(frame), Buffer.alloc(length, 2)));
    }),
    { numRuns: 300 },
  );
});

test('grouped bytes are put back in their order', async () => {
  await fc.assert(
    fc.property(frames, ({ frame, content }) => {
      const output = Buffer.alloc(content.length);
      decodeChunk({ encoding: 'grouped', storedBytes: frame.length, plainBytes: content.length }, frame, output);
      const groups = [0, 1, 2, 3].map((group) => output.filter((_, at) => at % 4 === group));
      expect(Buffer.concat(groups).equals(content)).toBe(true);
    }),
    { numRuns: 30 },
  );
});

const xorbs = fc.array(literals, { minLength: 1 });

function indexOf(xorb: Buffer, pieceBytes: number) {
  const indexer = new XorbIndexer();
  return parse(xorb, pieceBytes, async (source) => {
    for await (const buffer of source) {
      using _ = { [Symbol.dispose]: () => buffer.release() };
      indexer.scan(buffer.bytes);
    }
    return indexer.index();
  });
}

test('the index of a xorb locates each chunk, and a damaged xorb is refused or indexed completely', async () => {
  await fc.assert(
    fc.property(xorbs, pieceSizes, damages, async (chunks, pieceBytes, damage) => {
      const { body } = xorbOf(...chunks);
      const index = (await indexOf(body, pieceBytes)) ?? Buffer.alloc(0);
      for (const [at, chunk] of chunks.entries()) {
        const { first = 0, last = 0 } = locateChunks(index, at, at + 1) ?? {};
        expect(body.subarray(first, last + 1).equals(chunkOf(chunk))).toBe(true);
      }
      expect(locateChunks(index, 0, chunks.length + 1)).toBeUndefined();
      const other = await indexOf(damage(body), pieceBytes);
      expect([undefined, damage(body).length]).toContain(other?.readUInt32LE(other.length - 4));
    }),
  );
});

test.each([
  ['too many chunks', Array<Buffer>(8193).fill(chunkOf(Buffer.of(1)))],
  ['too much content', Array<Buffer>(513).fill(chunkOf(Buffer.of(1), 1, 2 ** 17))],
  ['too large a chunk', [chunkOf(Buffer.of(1), 1, 2 ** 17 + 1)]],
  ['an unknown encoding', [chunkOf(Buffer.of(1), 3)]],
])('a xorb with %s is refused', async (_, chunks) => {
  expect(await indexOf(Buffer.concat(chunks), 4096)).toBeUndefined();
});

const hashes = fc.stringMatching(/^0[0-9a-f]{63}$/);
const terms = fc.record({ xorb: hashes, first: fc.nat(), end: fc.nat(), bytes: fc.nat() });
const shards = fc.tuple(
  fc.array(fc.record({ sha256: hashes, terms: fc.array(terms, { maxLength: 4 }) })),
  fc.array(hashes),
);

test('a shard is read as it was written, and a damaged one never needs more memory than it has bytes', async () => {
  await fc.assert(
    fc.property(shards, pieceSizes, damages, async ([files, names], pieceBytes, damage) => {
      const read = (bytes: Buffer) => parse(bytes, pieceBytes, (source) => readShard(source, bytes.length));
      const valid = shardOf(files, names);
      const shard = await read(valid);
      expect(shard?.files.map((file) => ({ sha256: file.sha256, terms: [...termsOf(file)] }))).toEqual(files);
      expect(shard?.xorbs).toEqual(names);
      const kept = (await read(damage(valid)))?.files.reduce((sum, file) => sum + file.terms.length, 0);
      expect(kept ?? 0).toBeLessThan(valid.length);
    }),
  );
});

test('a shard that announces more terms than it has is refused before they are read', async () => {
  const shard = shardOf([{ sha256: '0'.repeat(64), terms: [] }], []);
  shard.writeUInt32LE(2 ** 32 - 1, 48 + 36);
  const reading = parse(shard, 100, (source) => readShard(source, shard.length).catch((error: Error) => error.message));
  expect(await reading).toMatch(/more than fits/);
});
