import { expect, test } from 'vitest';
import { concatBytes, equalBytes, utf8 } from '../../../base/bytes.ts';
import { seededRandom } from '../../../base/random.ts';
import { Keys } from './seal.ts';

const key = new Keys('s'.repeat(32)).of('packs/a');
const label = utf8('label');

test.each([1, 65_536, 200_001])('%i bytes are sealed and opened alike, with or without a buffer', (bytes) => {
  const text = seededRandom(1).bytes(bytes);
  const sealed = concatBytes(...key.seal(text, 1, label));
  expect(equalBytes(concatBytes(...key.seal(text, 1, label, new Uint8Array(bytes))), sealed)).toBe(true);
  const damaged = Uint8Array.from(sealed, (byte, at) => (at === bytes - 1 ? byte ^ 1 : byte));
  expect(key.open(damaged, 1, label, true)).toBeUndefined();
  expect(equalBytes(key.open(sealed, 1, label, true) ?? label, text)).toBe(true);
});
