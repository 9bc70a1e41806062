/** nginx leaves a node out after three failures, so nothing that a client does may count as one. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { settlesWithin, systemClock } from '../../../src/base/clock.ts';
import { MiB } from '../../../src/base/units.ts';
import { RawConnection } from '../../support/raw-http.ts';
import { startTestS3Api, type TestS3ApiOptions } from '../../support/s3-api.ts';
import { RunningProxy, whyNoProxies } from './proxy.ts';

const missing = whyNoProxies();

async function startBehindNginx(running: AsyncDisposableStack, options: TestS3ApiOptions) {
  const folder = await mkdtemp(join(tmpdir(), 'copyset-nginx-'));
  running.defer(() => rm(folder, { recursive: true, force: true }));
  const s3 = running.use(await startTestS3Api(options));
  const Statement = { Effect: 'Allow', Principal: '*', Action: 's3:*', Resource: 'arn:aws:s3:::bucket/*' };
  await s3.put('/bucket?policy', JSON.stringify({ Statement }));
  const endpoint = `http://127.0.0.1:${s3.server.address.port}`;
  const servers = [{ endpoint, metrics: endpoint }];
  const proxy = running.use(await RunningProxy.start('nginx', { folder, servers, isPlain: true }));
  /** Sends all but the last byte of a body. The status is 502 if nginx has counted a failure. */
  const stall = async (line: string, bytes: number) => {
    const connection = await RawConnection.open(Number(new URL(proxy.endpoint).port));
    running.defer(() => connection.end());
    connection.send(`${line} HTTP/1.1\r\nhost: test\r\ncontent-length: ${bytes}\r\n\r\n`);
    connection.send(Buffer.alloc(bytes - 1, ' '));
    return (await connection.receive()).status;
  };
  return { s3, stall };
}

describe.skipIf(missing)(`nginx gets a response${missing ? `, skipped: ${missing}` : ''}`, () => {
  test('if a slow body must give up its memory', async () => {
    await using running = new AsyncDisposableStack();
    const { s3, stall } = await startBehindNginx(running, {
      limits: { maxDocumentBytes: MiB, heldDocumentBytes: MiB },
    });
    const status = stall('POST /bucket?delete', MiB);
    do await s3.post('/bucket?delete', ' '.repeat(MiB));
    while (!(await settlesWithin(status, 50, { clock: systemClock })));
    expect(await status).toBe(503);
  });

  test('if the node has too many connections', async () => {
    await using running = new AsyncDisposableStack();
    const { stall } = await startBehindNginx(running, { limits: { maxConnections: 8 } });
    expect(await Promise.race(Array.from({ length: 9 }, (_, at) => stall(`PUT /bucket/${at}`, 2)))).toBe(503);
  });
});
