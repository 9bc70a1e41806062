/** An input is the difference that a source sends for a block. Whatever it is, the download must succeed. */
import assert from 'node:assert/strict';
import { present } from '../../../src/base/assert.ts';
import { throwIfBug } from '../../../src/base/errors.ts';
import { seededRandom } from '../../../src/base/random.ts';
import { nameBlock } from '../../../src/contracts/storage/block-name.ts';
import { differenceSize, encodeAnswer, sizeField, sizeFieldBytes } from '../../../src/features/sites/blocks/answer.ts';
import { decodeUnit, encodeUnit } from '../../../src/features/sites/blocks/differences/codec.ts';
import { readBlocks } from '../../../src/features/sites/protocol/messages.ts';
import { contentOf, downloaderOver } from '../../support/block-answers.ts';
import type { FuzzTarget } from '../target.ts';

const bytes = 1001;
const similar = seededRandom(1).bytes(bytes);
const content = similar.map((byte, at) => (at % 17 === 0 ? byte + 1 : byte));
const wanted = { name: nameBlock([content]), bytes, classId: 0 };
const base = {
  ranges: [{ name: nameBlock([similar]), bytes, from: 0, to: bytes }],
  read: async () => similar,
};
const frame = present(await encodeUnit(content, similar), 'a frame');

export const differences: FuzzTarget = {
  seeds: [Buffer.concat([sizeField(frame.byteLength), frame]), Buffer.concat([sizeField(0), content])],
  async check(input) {
    // This call lets the decoder see the frame even if the fuzzer has not adjusted its length field.
    await decodeUnit(input.subarray(sizeFieldBytes), similar).then(
      (unit) => assert.equal(unit.length, bytes),
      throwIfBug,
    );
    let calls = 0;
    const downloader = downloaderOver({
      async callForBlocks(_site, _method, request) {
        calls += 1;
        const isPlain = readBlocks.request.decode(request).blocks[0]?.base === undefined;
        const piece = isPlain ? { size: bytes, body: content } : { size: differenceSize, body: input };
        return Buffer.concat(encodeAnswer({ limitBytesPerSecond: Infinity, differences: 'auto' }, [piece]));
      },
    });
    assert.ok((await contentOf(downloader, wanted, { base })).equals(content), 'The block has wrong bytes');
    assert.ok(calls <= 2, 'The block was requested more than twice');
    return [calls === 1 ? 200 : 400];
  },
};
