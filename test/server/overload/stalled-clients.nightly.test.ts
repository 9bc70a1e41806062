/**
 * While 200 connections of one key stall at every stage of a request, another key uploads and downloads large objects,
 * and the server stays within its memory budget. Thousands of them take no more memory than the documents say.
 */

import { once } from 'node:events';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { connect, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connect as connectTls } from 'node:tls';
import { expect, onTestFinished, test } from 'vitest';
import { KiB, MiB } from '../../../src/base/units.ts';
import { amzDate } from '../../../src/contracts/s3/sigv4/canonical.ts';
import { S3Client, type S3Target } from '../../support/client.ts';
import { startDev } from '../../support/dev-process.ts';
import { bytesOf } from '../../support/load/content.ts';
import { runCommand } from '../../support/run-command.ts';
import { type HeaderList, sign } from '../../support/s3-signer.ts';
import { testCertificate, tlsArguments } from '../../support/test-certificate.ts';

const budgetMiB = 512;
/** docs/design/overload.md lists what the budget does not include. */
const overheadMiB = 256;
const filler = Buffer.alloc(16 * MiB, ' ');

function head(target: S3Target, request: string, headers: HeaderList = [], payload = 'UNSIGNED-PAYLOAD'): string {
  const [method = '', path = ''] = request.split(' ');
  const all = [['host', new URL(target.endpoint).host] as const, ...headers];
  const signed = sign(target, { method, target: path, headers: all, payload, amzDate: amzDate(Date.now()) });
  return [`${request} HTTP/1.1`, ...signed.headers.map(([name, value]) => `${name}: ${value}`), '', ''].join('\r\n');
}

const length = (bytes: number): HeaderList => [['content-length', String(bytes)]];

/** What a connection sends before it stalls. Undefined: it does not even begin the TLS handshake. */
function stalls(target: S3Target): readonly (readonly (string | Uint8Array)[] | undefined)[] {
  const chunked = [...length(32 * MiB), ['x-amz-decoded-content-length', String(16 * MiB)] as const];
  const chunks = head(target, 'PUT /data/chunks', chunked, 'STREAMING-AWS4-HMAC-SHA256-PAYLOAD');
  const chunkHead = `${(16 * MiB).toString(16)};chunk-signature=${'0'.repeat(64)}\r\n`;
  const document = head(target, 'POST /data?delete=', length(4 * MiB));
  const upload = head(target, 'PUT /data/upload', length(64 * MiB));
  return [
    undefined,
    ['GET /data/large HTTP/1.1\r\nhost: '],
    [document],
    [document, filler.subarray(0, 4 * MiB - 1)],
    [chunks, chunkHead],
    [chunks, chunkHead, filler.subarray(1)],
    [upload],
    [upload, filler.subarray(0, 8 * MiB - 1)],
    [head(target, 'GET /data/large')],
    [head(target, 'GET /data/large', length(4 * MiB)), filler.subarray(0, 4 * MiB - 1)],
  ];
}

async function stall(target: S3Target, sent: readonly (string | Uint8Array)[] | undefined): Promise<Socket> {
  const address = { host: '127.0.0.1', port: Number(new URL(target.endpoint).port) };
  const isSecure = target.ca !== undefined && sent !== undefined;
  const socket = isSecure ? connectTls({ ...address, ca: target.ca, servername: 'localhost' }) : connect(address);
  await once(socket, isSecure ? 'secureConnect' : 'connect');
  socket.on('error', () => undefined).pause();
  for (const bytes of sent ?? []) socket.write(bytes);
  return socket;
}

/** Returns the root's target, and a list for the sockets that must be closed after the test. */
async function startServer({ hasTls }: { readonly hasTls: boolean }) {
  const folder = await mkdtemp(join(tmpdir(), 'copyset-stalled-'));
  const directory = join(folder, 'store');
  const options = ['--memory-bytes', `${budgetMiB}MiB`];
  const dev = await startDev(directory, ...options, ...(hasTls ? await tlsArguments(folder) : []));
  const sockets: Socket[] = [];
  onTestFinished(async () => {
    for (const socket of sockets) socket.destroy();
    await dev.end('SIGKILL');
    await rm(folder, { recursive: true, force: true });
  });
  return { folder, directory, sockets, root: { ...dev.ready, ca: hasTls ? testCertificate.cert : undefined } };
}

async function createKey(name: string, folder: string, directory: string) {
  const policy = join(folder, 'policy.json');
  await writeFile(policy, JSON.stringify({ Statement: [{ Effect: 'Allow', Action: 's3:*', Resource: '*' }] }));
  return (await runCommand(['key', 'create', name, '--policy', policy, '--dir', directory])).last;
}

async function peakMiBOf(pid: number): Promise<number> {
  return Number(/VmHWM:\s+(\d+)/.exec(await readFile(`/proc/${pid}/status`, 'utf8'))?.[1]) / 1024;
}

test.skipIf(process.platform !== 'linux').each([{ hasTls: false }, { hasTls: true }])(
  '200 stalled connections do not stop another key (TLS: $hasTls)',
  async ({ hasTls }) => {
    const { folder, directory, sockets, root } = await startServer({ hasTls });
    using client = new S3Client(root);
    await client.createBucket('data');
    await client.put('data', 'large', bytesOf({ seed: 1, bytes: 64 * MiB }));
    const key = await createKey('stalling', folder, directory);
    const kinds = stalls({ ...root, ...key });
    for (let at = 0; at < 200; at++) sockets.push(await stall(root, kinds[at % kinds.length]));

    for (const seed of [2, 3]) {
      const content = bytesOf({ seed, bytes: 64 * MiB });
      await client.put('data', 'mine', content);
      expect((await client.get('data', 'mine'))?.body.equals(content)).toBe(true);
    }
    await client.putParts('data', 'parts', [filler]);
    const peakMiB = await peakMiBOf(root.pid);
    console.log(`TLS: ${hasTls}: at most ${peakMiB.toFixed(0)} MiB with a budget of ${budgetMiB} MiB`);
    expect(peakMiB).toBeLessThan(budgetMiB + overheadMiB);
  },
);

test.skipIf(process.platform !== 'linux')(
  '3,840 stalled and pipelined downloads over TLS take no more memory than the documents say',
  { timeout: 300_000 },
  async () => {
    const [keys, connections] = [8, 3840];
    const page = await readFile(new URL('../../../docs/operating/limits.md', import.meta.url), 'utf8');
    const programMiB = Number(/\| the program \| up to (\d+) MiB/.exec(page)?.[1]);
    const connectionKiB = Number(/\| each S3 connection[^|]*\| up to (\d+) KiB/.exec(page)?.[1] ?? 0);
    const { folder, directory, sockets, root } = await startServer({ hasTls: true });
    using client = new S3Client(root);
    await client.createBucket('data');
    await client.put('data', 'large', bytesOf({ seed: 1, bytes: 64 * MiB }));
    for (let number = 0; number < keys; number++) {
      const request = head({ ...root, ...(await createKey(`key-${number}`, folder, directory)) }, 'GET /data/large');
      const pipelined = Buffer.alloc(256 * KiB, request);
      for (let at = 0; at < connections / keys; at++) sockets.push(await stall(root, [pipelined]));
    }
    await client.put('data', 'mine', filler.subarray(0, KiB));
    const peakMiB = await peakMiBOf(root.pid);
    console.log(`${connections} stalled downloads: at most ${peakMiB.toFixed(0)} MiB`);
    expect(peakMiB).toBeLessThan(programMiB + budgetMiB + (connections * connectionKiB) / 1024);
  },
);
