import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { hex, utf8 } from '../../base/bytes.ts';
import {
  addressKey,
  type BlockAddress,
  blockAddressBytes,
  compareAddresses,
  decodeAddress,
  encodeAddress,
} from './block-address.ts';
import { nameBlock } from './block-name.ts';

/** Only three names, so that class and fragment often decide the order. */
const address: fc.Arbitrary<BlockAddress> = fc.record({
  name: fc.constantFrom('a', 'b', 'c').map((text) => nameBlock([utf8(text)])),
  classId: fc.nat({ max: 0xffff }),
  fragment: fc.nat({ max: 0xff }),
});

test('an address is encoded as name, class and fragment in 36 bytes', () => {
  const one = { name: nameBlock([]), classId: 0x0102, fragment: 3 };
  expect(hex(encodeAddress(one))).toBe(`${one.name}010203`);
  expect(encodeAddress(one)).toHaveLength(blockAddressBytes);
});

test('addresses can be decoded again; keys and bytes sort alike', async () => {
  await fc.assert(
    fc.property(address, address, (left, right) => {
      expect(decodeAddress(encodeAddress(left))).toEqual(left);
      const [leftKey, rightKey] = [addressKey(left), addressKey(right)];
      const byKey = leftKey < rightKey ? -1 : leftKey > rightKey ? 1 : 0;
      expect(Math.sign(compareAddresses(left, right))).toBe(byKey);
    }),
  );
});
