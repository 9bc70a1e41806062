import { expect, test } from 'vitest';
import { seededRandom } from '../random.ts';
import { ChunkEncryptor, chunkBytes, decryptChunk, encryptedBytes, storedChunkBytes } from './chunks.ts';

const random = seededRandom(1);
const stream = { key: random.bytes(32), number: 7 };
const plain = Buffer.from(random.bytes(chunkBytes + 10));

function encrypted(): Buffer {
  const encryptor = new ChunkEncryptor(stream, random);
  const pieces = [plain.subarray(0, 5), plain.subarray(5)].flatMap((piece) =>
    Array.from(encryptor.update(piece), (bytes) => Buffer.from(bytes)),
  );
  return Buffer.concat([...pieces, ...encryptor.finish()]);
}

test('a chunk decrypts only unchanged, with its key, and at its position', () => {
  const stored = encrypted();
  const last = stored.subarray(storedChunkBytes);
  expect(stored.byteLength).toBe(encryptedBytes(plain.byteLength));
  expect(decryptChunk(stream, 1, last)).toEqual(plain.subarray(chunkBytes));
  expect(() => decryptChunk(stream, 0, last)).toThrow('not authentic');
  expect(() => decryptChunk({ ...stream, number: 8 }, 1, last)).toThrow('not authentic');
  expect(() => decryptChunk({ ...stream, key: random.bytes(32) }, 1, last)).toThrow('not authentic');
  for (const at of last.keys()) {
    const changed = last.map((byte, index) => (index === at ? byte ^ 1 : byte));
    expect(() => decryptChunk(stream, 1, changed)).toThrow('not authentic');
  }
});

test('a part that is uploaded again with the same key gets other nonces', () => {
  expect(encrypted().subarray(12, 44)).not.toEqual(encrypted().subarray(12, 44));
});
