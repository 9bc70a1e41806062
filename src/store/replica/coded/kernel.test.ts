import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { expect, test } from 'vitest';
import { assemble } from '../../../../test/support/assemble.ts';
import { computeAtOnce } from '../../../base/async/computation.ts';
import { allCodes } from '../../../contracts/storage/erasure-code.ts';
import { indexesBetween } from './fragments.ts';
import { computeFragments, kernelBase64, tileBytes } from './kernel.ts';
import { rowsFor, times } from './matrix.ts';

test('the bytes of the kernel are those of its text', async () => {
  expect(kernelBase64).toBe(await assemble(new URL('kernel.wat', import.meta.url)));
});

test.each(allCodes)(
  '$data+$parity encodes by the definition, and decodes up to $parity fragments',
  ({ data, parity }) => {
    const length = tileBytes + 21;
    const fragments = indexesBetween(0, data).map((index) =>
      createHash('shake128', { outputLength: length - 5 * index })
        .update(`${index}`)
        .digest(),
    );
    const compute = (known: number[], wanted: number[]) => {
      const outputs = new Map(wanted.map((index) => [index, Buffer.alloc(fragments[index]?.length ?? length, 0xa5)]));
      computeAtOnce(
        computeFragments(new Map(known.map((index) => [index, fragments.slice(index, index + 1)])), outputs),
      );
      return [...outputs.values()];
    };
    const [known, wanted] = [indexesBetween(0, data), indexesBetween(data, data + parity)];
    fragments.push(...compute(known, wanted));
    const expectedEnds = rowsFor(known, wanted).map((row) =>
      indexesBetween(length - 100, length).map((at) =>
        row.reduce((sum, factor, index) => sum ^ times(factor, fragments[index]?.[at] ?? 0), 0),
      ),
    );
    expect(fragments.slice(data).map((bytes) => [...bytes.subarray(-100)])).toEqual(expectedEnds);
    for (let lost = 1; lost <= parity; lost++) {
      const decoded = compute(indexesBetween(lost, lost + data), indexesBetween(0, lost));
      expect(Buffer.concat(decoded).equals(Buffer.concat(fragments.slice(0, lost)))).toBe(true);
    }
  },
);

test.runIf(process.arch === 'x64')('the kernel works on a CPU without SSE4.1, such as the default of QEMU', () => {
  const bytes = Array.from({ length: 256 }, (_, byte) => byte);
  const script = `
    import { combine } from '${new URL('kernel.ts', import.meta.url).href}';
    const onTile = (output, from, tile) => process.stdout.write(tile);
    const rows = [[0, 0], [0, 1], [7, 201]];
    combine({ rows, inputs: [[], [Uint8Array.of(${bytes.join()})]], bytes: 256, onTile }).next();`;
  const output = execFileSync(process.execPath, ['--no-enable-sse4-1', '--input-type=module', '--eval', script]);
  expect([...output]).toEqual([0, 1, 201].flatMap((factor) => bytes.map((byte) => times(factor, byte))));
});
