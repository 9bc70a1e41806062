import { expect, test } from 'vitest';
import { seededRandom } from '../random.ts';
import { byteSourceOf } from './byte-source.ts';
import { copiesOf } from './byte-stages.ts';

test('tiny pieces are copied into few buffers', async () => {
  const sent = seededRandom(1).bytes(10_000);
  async function* pieces() {
    for (const byte of sent) yield { bytes: Uint8Array.of(byte), release: () => undefined };
  }
  const copies = await Array.fromAsync(copiesOf(byteSourceOf(pieces())), ({ bytes }) => bytes);
  expect(Buffer.concat(copies).equals(sent)).toBe(true);
  expect(copies.length).toBeLessThan(100);
});
