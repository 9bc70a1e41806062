import { setImmediate as nextIteration } from 'node:timers/promises';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { expect, test } from 'vitest';
import { startTestS3Api } from '../../../../../test/support/s3-api.ts';
import { MiB } from '../../../../base/units.ts';

const tinyChunks = (text: string) => `${text.replace(/./g, '1\r\n$&\r\n')}0\r\n\r\n`;

test('chunks that wait unparsed stay ahead of the next request and of the end of the input', async () => {
  await using s3Api = await startTestS3Api();
  const connection = await s3Api.connect();
  const texts = ['abcdefg'.repeat(3000), 'hijkl'.repeat(1000)];
  for (const [at, text] of texts.entries()) {
    const ask = { method: 'PUT', target: `/bucket/${at}`, payload: 'UNSIGNED-PAYLOAD' };
    connection.sendHead('PUT', ask.target, s3Api.sign({ ...ask, headers: [['transfer-encoding', 'chunked']] }).headers);
    connection.send(tinyChunks(text));
  }
  connection.halfClose();
  await connection.closed();
  for (const [at, text] of texts.entries()) expect((await s3Api.get(`/bucket/${at}`)).body.toString()).toBe(text);
});

test('a byte that waits behind a running request does not keep a pool of Buffer alive', async () => {
  setFlagsFromString('--expose-gc');
  const collectGarbage = runInNewContext('gc') as () => void;
  const liveBytes = async () => {
    collectGarbage();
    await nextIteration();
    collectGarbage();
    return process.memoryUsage().arrayBuffers;
  };
  await using s3Api = await startTestS3Api();
  await s3Api.ask({ method: 'PUT', target: '/bucket/large', body: Buffer.alloc(16 * MiB) });
  const connection = await s3Api.connect();
  connection.sendHead('GET', '/bucket/large', s3Api.sign({ method: 'GET', target: '/bucket/large' }).headers);
  await connection.readAtLeast(1);
  const sendBytes = async (count: number) => {
    for (let sent = 0; sent < count; sent++) {
      connection.send('\n');
      for (let part = 0; part < 3; part++) Buffer.allocUnsafe(Buffer.poolSize / 2 - 8);
      await nextIteration().then(() => nextIteration());
    }
  };
  await sendBytes(50);
  const before = await liveBytes();
  await sendBytes(400);
  expect((await liveBytes()) - before).toBeLessThan(200 * Buffer.poolSize);
});
