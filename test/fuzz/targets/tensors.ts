/** The headers of safetensors files. An input is the JSON text, which gets its length field here. */
import assert from 'node:assert/strict';
import { sectionsOf } from '../../../src/contracts/checkpoints/safetensors/boundaries.ts';
import { HeaderWatcher } from '../../../src/contracts/checkpoints/safetensors/header-watcher.ts';
import { parseHeader } from '../../../src/contracts/checkpoints/safetensors/safetensors.ts';
import { headerFor } from '../../support/safetensors.ts';
import type { FuzzTarget } from '../target.ts';

const largeTensorBytes = 16;
const sizes = Object.entries({ 'a.weight': 100, 'a.bias': 4, empty: 0, 'b"\\': 12 });

export const tensors: FuzzTarget = {
  seeds: [headerFor(sizes, '<<2*[note]>> ').subarray(8), headerFor(sizes.slice(0, 1)).subarray(8)],
  async check(input) {
    const header = Buffer.concat([Buffer.alloc(8), input]);
    header.writeBigUInt64LE(BigInt(input.byteLength));
    const file = parseHeader(header);
    const sections = sectionsOf(file, largeTensorBytes);
    assert.ok(sections?.every((end, at) => end > (sections[at - 1] ?? 0)) !== false, 'The sections do not ascend');
    assert.ok(sections === undefined || sections.at(-1) === file?.bytes, 'The sections do not cover the file');
    const watcher = HeaderWatcher.start(largeTensorBytes, undefined);
    const cut = (input.at(-2) ?? 0) % header.byteLength;
    const watched = watcher?.watch(header.subarray(0, cut)) ?? watcher?.watch(header.subarray(cut));
    assert.deepEqual(watched, sections, 'A header that arrives in pieces gives other sections');
    return [file === undefined ? 400 : 200];
  },
};
