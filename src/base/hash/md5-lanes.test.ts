import { execFileSync } from 'node:child_process';
import { createHash, hash } from 'node:crypto';
import { brotliCompressSync } from 'node:zlib';
import { expect, test } from 'vitest';
import { assemble } from '../../../test/support/assemble.ts';
import { computeAtOnce } from '../async/computation.ts';
import { pick, type Random, seededRandom } from '../random.ts';
import { KiB, MiB } from '../units.ts';
import { md5Text } from './md5.wat.ts';
import { md5Base64, tileBytes } from './md5-kernel.ts';
import { LaneMd5 } from './md5-lanes.ts';

const content = createHash('shake128', { outputLength: MiB }).update('copyset').digest();

test('the bytes of the kernel are those of its text', async () => {
  const assembled = await assemble(md5Text);
  const compressed = () => brotliCompressSync(Buffer.from(assembled, 'base64')).toString('base64');
  if (md5Base64() !== assembled) expect.fail(`md5-kernel.ts must have these bytes: ${compressed()}`);
});

/** Keeps the bodies that begin meanwhile from being alone. */
function crowd(): Disposable {
  const other = new LaneMd5();
  other.update(content.subarray(0, 1));
  return { [Symbol.dispose]: () => other.release() };
}

function digestOf(md5: LaneMd5): string {
  computeAtOnce(md5.catchUp());
  md5.release();
  return md5.finish();
}

test('every length of the padding gives the MD5 of OpenSSL', () => {
  using _ = crowd();
  for (let length = 0; length <= 130; length++) {
    const md5 = new LaneMd5();
    if (length > 0) md5.update(content.subarray(0, length));
    expect(digestOf(md5)).toBe(hash('md5', content.subarray(0, length)));
  }
});

test.each([2, 3, 4, 6, 8])('one of %d bodies hashes the waiting bytes of the others', (count) => {
  using _ = crowd();
  const bodies = Array.from({ length: count }, (_, at) => content.subarray(at, at + 3 * tileBytes));
  const hashers = bodies.map(() => new LaneMd5());
  for (const [at, md5] of hashers.entries()) md5.update(bodies[at] as Buffer);
  expect(hashers.map((md5) => [...md5.catchUp()].length)).toEqual([3, ...Array(count - 1).fill(0)]);
  expect(hashers.map(digestOf)).toEqual(bodies.map((bytes) => hash('md5', bytes)));
});

test('a body that is left alone hashes its bytes as they arrive', () => {
  const md5 = new LaneMd5();
  {
    using _ = crowd();
    md5.update(content.subarray(0, tileBytes));
  }
  md5.update(content.subarray(tileBytes));
  expect([...md5.catchUp()]).toHaveLength(1);
  expect(digestOf(md5)).toBe(hash('md5', content));
});

test('a body that has given up waiting bytes has no digest', () => {
  using _ = crowd();
  const md5 = new LaneMd5();
  md5.update(content);
  md5.release();
  expect(() => md5.finish()).toThrow('hashed all its bytes');
});

/** Hashes bodies one after the other, in shared memory that it overwrites when it may. Some bodies fail halfway. */
function* upload(random: Random): Generator<void> {
  const memory = Buffer.from(new SharedArrayBuffer(MiB));
  for (let body = 0; body < 4; body++) {
    const [md5, expected] = [new LaneMd5(), createHash('md5')];
    let hasFailed = false;
    for (let blocks = 1 + random.integer(3); blocks > 0 && !hasFailed; blocks--) {
      for (let at = 0, pieces = random.integer(5); pieces > 0; pieces--) {
        const from = random.integer(KiB);
        const bytes = content.copy(memory, at, from, from + 1 + random.integer(pick(random, [70, 200 * KiB])));
        md5.update(memory.subarray(at, at + bytes));
        expected.update(memory.subarray(at, at + bytes));
        at += bytes;
        yield;
      }
      for (const _ of md5.catchUp()) {
        hasFailed = random.integer(40) === 0;
        if (hasFailed) break;
        yield;
      }
      md5.release();
      memory.fill(0xdb);
      yield;
    }
    if (!hasFailed) expect(md5.finish()).toBe(expected.digest('hex'));
  }
}

test.each([1, 2, 3, 5, 10, 24])(
  '%d uploads get the MD5s of OpenSSL, however they are split and interleaved',
  (count) => {
    const random = seededRandom(count);
    const running = new Set(Array.from({ length: count }, () => upload(random)));
    while (running.size > 0) {
      const next = pick(random, [...running]);
      if (next.next().done === true) running.delete(next);
    }
  },
);

test.runIf(process.arch === 'x64')('it works on a CPU without SSE4.1', () => {
  const script = `
    import { LaneMd5 } from '${new URL('md5-lanes.ts', import.meta.url).href}';
    const hashers = [new LaneMd5(), new LaneMd5()];
    for (const md5 of hashers) md5.update(Buffer.alloc(100_000, 'abc'));
    Array.from(hashers[1].catchUp());
    hashers[1].release();
    process.stdout.write(hashers[1].finish());`;
  const output = execFileSync(process.execPath, ['--no-enable-sse4-1', '--input-type=module', '--eval', script]);
  expect(output.toString()).toBe(hash('md5', Buffer.alloc(100_000, 'abc')));
});
