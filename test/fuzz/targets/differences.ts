/** An input is the answer to a request for a block with a base. Whatever it is, the download must succeed. */
import assert from 'node:assert/strict';
import { present } from '../../../src/base/assert.ts';
import { nameBlock } from '../../../src/base/block-name.ts';
import { systemClock } from '../../../src/base/clock.ts';
import { throwIfBug } from '../../../src/base/errors.ts';
import { seededRandom } from '../../../src/base/random.ts';
import { decodeUnit, encodeUnit } from '../../../src/features/sites/blocks/differences/codec.ts';
import { Downloader } from '../../../src/features/sites/blocks/download.ts';
import type { Peers } from '../../../src/features/sites/peers.ts';
import {
  differenceSize,
  readBlocks,
  sizeField,
  sizeFieldBytes,
} from '../../../src/features/sites/protocol/messages.ts';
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
    const cut = input.at(-1) ?? 0;
    const peers: Peers = {
      async *call(_site, _method, request) {
        calls += 1;
        if (readBlocks.request.decode(request).blocks[0]?.base === undefined) yield* [sizeField(bytes), content];
        else yield* [sizeField(differenceSize), input.subarray(0, cut), input.subarray(cut)];
      },
    };
    const downloader = new Downloader({ peers, site: 'a', clock: systemClock, onBytes: () => undefined });
    assert.equal(Buffer.compare(await downloader.download(wanted, base), content), 0, 'The block has wrong bytes');
    assert.ok(calls <= 2, 'The block was requested more than twice');
    return [calls === 1 ? 200 : 400];
  },
};
