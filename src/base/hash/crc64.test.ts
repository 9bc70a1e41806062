import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import * as fc from 'fast-check';
import { crc64 } from 'hash-wasm';
import { expect, test } from 'vitest';
import { assemble } from '../../../test/support/assemble.ts';
import { hex } from '../bytes.ts';
import { KiB, MiB } from '../units.ts';
import { crc64Base64, startCrc64 } from './crc64.ts';

const fromLibrary = (bytes: Uint8Array) => crc64(bytes, '9a6c9329ac4bc9b5');

test('the bytes of the kernel are those of its text', async () => {
  expect(crc64Base64).toBe(await assemble(new URL('crc64.wat', import.meta.url)));
});

test('interleaved bodies, in pieces of any size in shared memory, get the CRC of the library', async () => {
  const memory = Buffer.from(new SharedArrayBuffer(MiB));
  memory.set(createHash('shake128', { outputLength: MiB }).update('copyset').digest());
  const sizesNearLimits = [20, 6 * KiB, 256 * KiB, 262 * KiB].map((size) =>
    fc.integer({ min: size - 20, max: size + 20 }),
  );
  const piece = fc
    .tuple(fc.nat(KiB), fc.oneof(fc.nat(600 * KiB), ...sizesNearLimits))
    .map(([from, size]) => memory.subarray(from, from + size));
  await fc.assert(
    fc.property(fc.array(piece, { maxLength: 5 }), async (pieces) => {
      const [body, other] = await Promise.all([startCrc64(), startCrc64()]);
      for (const bytes of pieces) {
        body.update(bytes);
        other.update(bytes.subarray(1));
      }
      expect(hex(body.digest())).toBe(await fromLibrary(Buffer.concat(pieces)));
    }),
  );
});

test.runIf(process.arch === 'x64')('it works on a CPU without SSE4.1', async () => {
  const script = `
    import { startCrc64 } from '${new URL('crc64.ts', import.meta.url).href}';
    const hasher = await startCrc64();
    hasher.update(Buffer.alloc(10_000, 'abc'));
    process.stdout.write(hasher.digest());`;
  const output = execFileSync(process.execPath, ['--no-enable-sse4-1', '--input-type=module', '--eval', script]);
  expect(hex(output)).toBe(await fromLibrary(Buffer.alloc(10_000, 'abc')));
});
