import { hash } from 'node:crypto';
import { expect, test, vi } from 'vitest';
import { bodyOf } from '../../../../test/support/bodies.ts';
import { startCodedStorage } from '../../../../test/support/coded-blocks.ts';
import { startMemoryStorage } from '../../../../test/support/memory-storage.ts';
import { randomTensors, safetensorsOf } from '../../../../test/support/safetensors.ts';
import { hex } from '../../../base/bytes.ts';
import { systemClock } from '../../../base/clock.ts';
import { ChunkEncryptor, encryptedBytes } from '../../../base/encryption/chunks.ts';
import { LaneMd5 } from '../../../base/hash/md5-lanes.ts';
import { blockPageOffset, pageOffsetOf } from '../../../base/memory/aligned-memory.ts';
import { libc } from '../../../base/os/libc.ts';
import { pick, seededRandom } from '../../../base/random.ts';
import { runForTeam } from '../../../base/teams/current-team.ts';
import { threadTimeOf } from '../../../base/teams/thread-time.ts';
import { KiB } from '../../../base/units.ts';
import { blockEnd, type Sections, sectionsOf } from '../../../contracts/checkpoints/safetensors/boundaries.ts';
import { headerBytesOf, parseHeader } from '../../../contracts/checkpoints/safetensors/safetensors.ts';
import { type ChecksumKind, checksumKinds, startChecksum } from '../../../contracts/s3/checksum.ts';
import { nameBlock } from '../../../contracts/storage/block-name.ts';
import { writeContent } from '../content/write-content.ts';
import { withSession } from '../objects.ts';
import type { Body } from '../store.ts';
import { BodyFiller } from './body-filler.ts';

const random = seededRandom(1);
const content = random.bytes(700 * KiB);
const stream = { key: random.bytes(32), number: 7 };
const largeTensorBytes = 8 * KiB;
const saltSeed = 2;
const copies = { copies: 3, writeQuorum: 3 };

/** The pieces have random sizes, and are overwritten when they are released. */
function inPieces(bytes: Uint8Array, isDeclared = true): Body {
  async function* buffers() {
    for (let at = 0; at < bytes.byteLength;) {
      const piece = Buffer.from(bytes.subarray(at, at + random.integer(pick(random, [3, 40, 20 * KiB, 400 * KiB]))));
      at += piece.byteLength;
      yield { bytes: piece, release: () => piece.fill(0) };
    }
  }
  return { ...bodyOf(bytes), buffers: buffers(), declaredBytes: isDeclared ? bytes.byteLength : undefined };
}

const storage = await startMemoryStorage({ volumes: 3, limits: { maxInlineBlocks: 1000, largeTensorBytes } });
await storage.store.createBucket('models');

async function write(body: Body, rule: Partial<Parameters<typeof writeContent>[3]>) {
  const context = { ...storage.context, random: seededRandom(saltSeed) };
  const all = { blockBytes: 300 * KiB, md5Etags: true, ...rule };
  try {
    return await withSession(context, copies, (own) => writeContent(context, own, body, all), {});
  } finally {
    expect([context.memory.inUse, context.blockMemory.usedBytes]).toEqual([0, 0]);
  }
}

function blocksOf(stored: Uint8Array, blockBytes: number, sections: Sections = []) {
  const blocks: Uint8Array[] = [];
  for (let at = 0; at < stored.byteLength; at = blockEnd(sections, blockBytes, at))
    blocks.push(stored.subarray(at, blockEnd(sections, blockBytes, at)));
  return blocks.map((block) => ({ name: nameBlock([block]), bytes: block.byteLength }));
}

function encrypted(plain: Uint8Array): Uint8Array {
  const encryptor = new ChunkEncryptor(stream, seededRandom(saltSeed));
  return Buffer.concat([...encryptor.update(plain).map((piece) => Buffer.from(piece)), ...encryptor.finish()]);
}

/** Blocks of these sizes end within ciphertext, within a tag, after a tag, and within a salt. */
test.each([1000, 64 * KiB - 5, 64 * KiB, 32 * KiB - 11, 300 * KiB])(
  'blocks of %d bytes do not depend on the pieces in which a body arrives',
  async (blockBytes) => {
    for (const length of [0, 1, blockBytes, blockBytes + 1, blockBytes + 16, 2 * blockBytes + 100]) {
      for (const isDeclared of [true, false]) {
        const bytes = content.subarray(0, length);
        const plain = await write(inPieces(bytes, isDeclared), { blockBytes });
        expect(plain.content.blocks).toEqual(blocksOf(bytes, blockBytes));
        const secret = await write(inPieces(bytes, isDeclared), { blockBytes, stream });
        expect(secret.content.blocks).toEqual(blocksOf(encrypted(bytes), encryptedBytes(blockBytes)));
        for (const written of [plain, secret])
          expect(written).toMatchObject({ bytes: length, etag: hash('md5', bytes) });
      }
    }
  },
);

test('a safetensors file is cut at its sections, also if its header fills one block or several', async () => {
  const file = safetensorsOf(randomTensors(random, 30, [500, 20 * KiB]));
  const header = file.subarray(0, headerBytesOf(file));
  const sections = sectionsOf(parseHeader(header), largeTensorBytes);
  for (const blockBytes of [KiB, header.byteLength, 300 * KiB]) {
    for (const isDeclared of [true, false]) {
      const written = await write(inPieces(file, isDeclared), { blockBytes, cutsTensors: true });
      expect(written.content.blocks).toEqual(blocksOf(file, blockBytes, sections));
    }
  }
});

test('concurrent uploads get their MD5s, and those that fail leave no bytes in the lanes', async () => {
  const upload = async (at: number) => {
    const bytes = content.subarray(at * 1001);
    const body = inPieces(bytes, at % 2 === 0);
    const rule = { blockBytes: 300 * KiB + at, ...(at % 4 === 3 && { stream }) };
    const written = (declaredBytes: number | undefined) =>
      withSession(
        storage.context,
        copies,
        (own) => {
          return writeContent(storage.context, own, { ...body, declaredBytes }, { ...rule, md5Etags: true });
        },
        {},
      );
    if (at % 3 === 2) await expect(written(580 * KiB)).rejects.toThrow('more than the declared');
    else expect((await written(body.declaredBytes)).etag).toBe(hash('md5', bytes));
  };
  await Promise.all(Array.from({ length: 12 }, (_, at) => upload(at)));
  // Only a body that is alone in the thread hashes its bytes as they arrive.
  const alone = new LaneMd5();
  alone.update(content.subarray(0, 256 * KiB));
  expect([...alone.catchUp()]).toEqual([]);
  alone.release();
});

const plainRule = { classId: 3, md5Etags: true, largeTensorBytes } as const;
const space = { maxBytes: 200 * KiB, memory: undefined };
const listener = { onSlow: () => undefined, onShortened: () => undefined };

test.each([false, true])('an upload keeps a copy of a long header unless it is shortened: %s', async (isShortened) => {
  const file = safetensorsOf([{ name: 'a', data: content }], 'x'.repeat(100 * KiB));
  const filler = new BodyFiller(inPieces(file, false), plainRule, { clock: systemClock, random });
  const filling = filler.fill(space, listener);
  filler.noteSlow(16 * KiB);
  if (isShortened) filler.shorten();
  const sections = (await filling).sections ?? (await filler.fill(space, listener)).sections;
  expect(sections?.at(-1)).toBe(isShortened ? undefined : file.byteLength);
});

test('the team pays for the hashes at the end of a block', async () => {
  let nowMs = 0;
  const clock = { ...systemClock, monotonicMs: () => nowMs++ };
  const filler = new BodyFiller(inPieces(content), plainRule, { clock, random });
  await runForTeam('a', () => filler.fill(space, listener));
  const payers: string[] = [];
  threadTimeOf(clock).report((team) => payers.push(team));
  expect(payers).toEqual(['a']);
});

async function digestOf(kind: ChecksumKind, bytes: Uint8Array): Promise<string> {
  const hasher = await startChecksum(kind);
  hasher.update(bytes);
  return hex(hasher.digest());
}

test.each(checksumKinds)('the body is sealed with the %s of its plaintext', async (kind) => {
  for (const bytes of [content.subarray(0, 0), content.subarray(0, 400_001)]) {
    for (const rule of [{}, { stream }]) {
      const seal: Body['seal'] = async (digest) => ({ checksum: digest && { kind, type: 'whole', digest } });
      const body = { ...inPieces(bytes), checksumKind: kind, seal };
      const { checksum, crc64, etag } = await write(body, { ...rule, md5Etags: false, computesCrc64: true });
      expect(checksum && hex(checksum.digest)).toBe(await digestOf(kind, bytes));
      expect(crc64 && hex(crc64)).toBe(await digestOf('crc64nvme', bytes));
      expect(etag.endsWith('-1')).toBe(bytes.byteLength > 0);
    }
  }
});

test.each([0, 300 * KiB, 700 * KiB - 1, 700 * KiB + 1])(
  'a body is refused if it wrongly declares %d',
  async (bytes) => {
    const written = write({ ...inPieces(content), declaredBytes: bytes }, {});
    await expect(written).rejects.toMatchObject({ details: { reason: 'incomplete-body' } });
  },
);

test.runIf(libc !== undefined)('blocks and their parity lie where volumes can write them without a copy', async () => {
  const { store, context, classId } = await startCodedStorage('4+2');
  await store.createBucket('coded', { classId, set: { blockBytes: 300 * KiB } });
  const writes = vi.spyOn(context.blocks, 'write');
  await store.put('coded', 'key', { body: inPieces(content.subarray(1)), headers: { metadata: {} } });
  const views = writes.mock.calls.flatMap(([{ payload, parity }]) => [...payload, parity?.memory]);
  expect(views.map((view) => view && pageOffsetOf(view))).toEqual(Array(6).fill(blockPageOffset));
});
