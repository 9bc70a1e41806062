import { mkdtemp, open, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Writable } from 'node:stream';
import { describe, expect, test } from 'vitest';
import { type Libc, libc, linuxErrors } from '../../../../base/libc.ts';
import { seededRandom } from '../../../../base/random.ts';
import { TlsFileWriter, TlsWriter } from './tls-writer.ts';

const content = Buffer.from(seededRandom(1).bytes(2 ** 20 + 12_345));
const range = { position: 77, bytes: 700_000 };

/** Sends the range to a stream that looks at each write only later, as a full socket may. */
async function sendRange(calls: Libc): Promise<{ readonly sent: number; readonly received: Buffer }> {
  await using cleanUp = new AsyncDisposableStack();
  const folder = cleanUp.adopt(await mkdtemp(join(tmpdir(), 'copyset-tls-')), (path) => rm(path, { recursive: true }));
  await writeFile(join(folder, 'file'), content);
  const { fd } = cleanUp.use(await open(join(folder, 'file')));
  const pieces: Buffer[] = [];
  const stream = new Writable({
    write: (bytes: Buffer, _encoding, done) =>
      void setImmediate(() => {
        pieces.push(Buffer.from(bytes));
        done();
      }),
  });
  const sent = await new TlsFileWriter(calls, new TlsWriter(stream)).send('head', { fd, ...range }, (write) => write);
  return { sent, received: Buffer.concat(pieces) };
}

function expected(bytes: number): Buffer {
  return Buffer.concat([Buffer.from('head'), content.subarray(range.position, range.position + bytes)]);
}

describe.runIf(libc !== undefined)('a file range over TLS', () => {
  const real = libc as Libc;

  test('two downloads at once each get the head and exactly the range', async () => {
    for (const { sent, received } of await Promise.all([sendRange(real), sendRange(real)])) {
      expect(sent).toBe(range.bytes);
      expect(received.equals(expected(range.bytes))).toBe(true);
    }
  });

  test('sending stops at the first byte that is not in the page cache', async () => {
    const cachedUntil = 300_000;
    const readNow: Libc['readNow'] = (fd, position, into) =>
      position < cachedUntil ? real.readNow(fd, position, into.subarray(0, cachedUntil - position)) : linuxErrors.again;
    const { sent, received } = await sendRange({ ...real, readNow });
    expect(sent).toBe(cachedUntil - range.position);
    expect(received.equals(expected(sent))).toBe(true);
  });
});
