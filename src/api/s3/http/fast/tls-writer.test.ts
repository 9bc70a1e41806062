import { readSync } from 'node:fs';
import { mkdtemp, open, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Writable } from 'node:stream';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { describe, expect, test } from 'vitest';
import { type Libc, libc, linuxErrors } from '../../../../base/libc.ts';
import { seededRandom } from '../../../../base/random.ts';
import { maxSlices, TlsFileWriter, TlsWriter } from './tls-writer.ts';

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
  // Old kernels cannot tell what is cached, and some file systems cannot read without blocking.
  const cached: Libc = {
    ...(libc as Libc),
    isResident: () => true,
    readNow: (fd, position, into) => readSync(fd, into, { position }),
  };

  test('two downloads at once each get the head and exactly the range', async () => {
    for (const { sent, received } of await Promise.all([sendRange(cached), sendRange(cached)])) {
      expect(sent).toBe(range.bytes);
      expect(received.equals(expected(range.bytes))).toBe(true);
    }
  });

  test('sending stops when a page is evicted, although the kernel would read it again without blocking', async () => {
    let reads = 0;
    const readNow: Libc['readNow'] = (...args) => {
      reads += 1;
      return cached.readNow(...args);
    };
    const { sent, received } = await sendRange({ ...cached, readNow, isResident: () => reads === 0 });
    expect(sent).toBe(256 * 1024);
    expect(received.equals(expected(sent))).toBe(true);
  });

  test('sending stops if a read fails', async () => {
    expect(await sendRange({ ...cached, readNow: () => linuxErrors.again })).toEqual({
      sent: 0,
      received: expected(0),
    });
  });

  test('stalled downloads hold a limited number of slices, and free them when they fail', async () => {
    const calls: Libc = { ...cached, readNow: (_fd, _position, into) => into.byteLength };
    const disconnect = Promise.withResolvers<void>();
    const stalled = new TlsWriter(new Writable({ write: () => undefined }));
    const send = () => new TlsFileWriter(calls, stalled).send('', { fd: -1, ...range }, () => disconnect.promise);
    const downloads = Array.from({ length: maxSlices }, send);
    const sentByNext = await Promise.race([send(), nextTurn('stalled')]);
    disconnect.reject(new Error('the client disconnected'));
    await Promise.allSettled(downloads);
    expect(sentByNext).toBe(0);
    expect((await sendRange(cached)).sent).toBe(range.bytes);
  });
});
