import { execFileSync } from 'node:child_process';
import { expect, test } from 'vitest';
import { times } from './matrix.ts';

test.runIf(process.arch === 'x64')('the kernel works on a CPU without SSE4.1, such as the default of QEMU', () => {
  const bytes = Array.from({ length: 256 }, (_, byte) => byte);
  const script = `
    import { combine } from '${new URL('kernel.ts', import.meta.url).href}';
    const onTile = (output, from, tile) => process.stdout.write(tile);
    combine({ rows: [[201]], inputs: [[Uint8Array.of(${bytes.join()})]], bytes: 256, onTile }).next();`;
  const output = execFileSync(process.execPath, ['--no-enable-sse4-1', '--input-type=module', '--eval', script]);
  expect([...output]).toEqual(bytes.map((byte) => times(201, byte)));
});
