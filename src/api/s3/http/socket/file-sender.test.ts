import { once } from 'node:events';
import { closeSync, ftruncateSync, openSync, writeFileSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { takeOver } from '../../../../base/node-internals/socket-handle.ts';
import { type Libc, libc, linuxErrors } from '../../../../base/os/libc.ts';
import { seededRandom } from '../../../../base/random.ts';
import { FileSender, WriteBuffer, Writer } from './writer.ts';

const content = seededRandom(1).bytes(12 * 2 ** 20 + 12_345);

describe.runIf(libc !== undefined)('sendfile', () => {
  let directory: string;
  let fd: number;
  let client: Socket;
  let socket: Socket;
  let sender: (own?: Partial<Libc>) => FileSender;

  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), 'copyset-sender-'));
    writeFileSync(join(directory, 'file'), content);
    fd = openSync(join(directory, 'file'), 'r+');
    const server = createServer({ pauseOnConnect: true }).listen(0, '127.0.0.1');
    await once(server, 'listening');
    client = connect((server.address() as AddressInfo).port, '127.0.0.1');
    const [accepted] = (await once(server, 'connection')) as [Socket];
    const { socket: taken, handle } = takeOver(accepted, { buffer: new Uint8Array(16), onBytes: () => true });
    socket = taken;
    socket.on('error', () => undefined);
    const writer = new Writer(socket, new WriteBuffer());
    sender = (own = {}) => new FileSender({ libc: { ...(libc as Libc), ...own }, socket, handle, writer });
    server.close();
  });
  afterEach(async () => {
    socket.destroy();
    client.destroy();
    closeSync(fd);
    await rm(directory, { recursive: true });
  });

  const waitForWrite = async (pending: Promise<void>) => pending;
  const whole = () => ({ fd, position: 0, bytes: content.byteLength });

  async function received(): Promise<Buffer> {
    const got: Buffer[] = [];
    for await (const bytes of client) got.push(bytes as Buffer);
    return Buffer.concat(got);
  }

  test('sends head, file and later writes in order to a slow client', async () => {
    client.pause();
    const sent = sender().send('head\r\n', whole(), waitForWrite);
    await sleep(50);
    const all = received();
    expect(await sent).toBe(content.byteLength);
    expect(await sender().send('', { fd, position: 5, bytes: 3 }, waitForWrite)).toBe(3);
    socket.end('tail');
    const expected = [Buffer.from('head\r\n'), content, content.subarray(5, 8), Buffer.from('tail')];
    expect((await all).equals(Buffer.concat(expected))).toBe(true);
  });

  test('sends everything in order if the socket is full at every other call', async () => {
    const calm = libc as Libc;
    let calls = 0;
    const full: Libc['sendfile'] = (to, span) =>
      ++calls % 2 === 0 ? calm.sendfile(to, { ...span, bytes: Math.min(span.bytes, 300_001) }) : linuxErrors.again;
    const all = received();
    expect(await sender({ sendfile: full }).send('head', whole(), waitForWrite)).toBe(content.byteLength);
    socket.end();
    expect((await all).equals(Buffer.concat([Buffer.from('head'), content]))).toBe(true);
    expect(calls).toBeGreaterThan(50);
  });

  test('sends after all pending writes', async () => {
    client.pause();
    const before = seededRandom(2).bytes(2 ** 24);
    socket.write(before);
    const sent = sender().send('head', { fd, position: 0, bytes: 1000 }, waitForWrite);
    const all = received();
    expect(await sent).toBe(1000);
    socket.end();
    expect((await all).equals(Buffer.concat([before, Buffer.from('head'), content.subarray(0, 1000)]))).toBe(true);
  });

  test('stops at the first byte that is not in the page cache', async () => {
    let asked = 0;
    const all = received();
    const sent = await sender({ isResident: () => ++asked <= 2 }).send('head', whole(), waitForWrite);
    expect(sent).toBe(2 * 2 ** 20);
    socket.end();
    expect((await all).equals(Buffer.concat([Buffer.from('head'), content.subarray(0, sent)]))).toBe(true);
  });

  test('fails at the end of the file', async () => {
    client.resume();
    ftruncateSync(fd, 1000);
    const isResident = () => true;
    const sent = sender({ isResident }).send('', whole(), waitForWrite);
    await expect(sent).rejects.toMatchObject({ code: 'disk.io' });
  });

  test('fails if the client has disconnected', async () => {
    client.pause();
    const sent = Promise.resolve(sender().send('', whole(), waitForWrite));
    sent.catch(() => undefined);
    await sleep(20);
    client.destroy();
    await expect(sent).rejects.toMatchObject({ code: 'request.aborted' });
    socket.destroy();
    await expect(async () => sender().send('head', whole(), waitForWrite)).rejects.toMatchObject({
      code: 'request.aborted',
    });
  });
});
