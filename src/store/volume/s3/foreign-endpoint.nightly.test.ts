/** Tests S3 volumes with moto, an S3 server in Python that supports conditional writes. */

import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { pythonTool } from '../../../../test/api/s3/stock-clients/python-tool.ts';
import { s3RepositoryTests } from '../../../../test/support/repository-files.ts';
import { concatBytes, equalBytes, utf8 } from '../../../base/bytes.ts';
import { systemClock } from '../../../base/clock.ts';
import { seededRandom, systemRandom } from '../../../base/random.ts';
import type { S3Client } from '../../../clients/s3/client.ts';
import { openS3Client } from '../../../clients/s3/open-s3-client.ts';
import type { StoreId } from '../../../contracts/storage/ids.ts';
import { createS3Volume, openS3Volume } from './open-s3-volume.ts';
import { placeVolume } from './place.ts';

const moto = await pythonTool('moto', ['moto[server]']);
const isThere = 'python' in moto;
const title = isThere ? 'moto, an endpoint of another make,' : `moto, skipped: ${moto.missing}`;
const storeId = '00000000000000aa' as StoreId;

let server: ChildProcess;
let endpoint: string;

beforeAll(async () => {
  if (!isThere) return;
  server = spawn(moto.python, ['-m', 'moto.server', '-p', '0'], { stdio: ['ignore', 'ignore', 'pipe'] });
  for await (const line of createInterface({ input: server.stderr as NodeJS.ReadableStream })) {
    endpoint = /Running on (http:\S+)/.exec(line)?.[1] ?? '';
    if (endpoint !== '') break;
  }
  server.stderr?.resume();
  const client = newClient();
  await client.createBucket('bucket');
  client.close();
});
afterAll(async () => {
  if (!isThere) return;
  server.kill();
  await once(server, 'exit');
});

function newClient(): S3Client {
  const credentials = { accessKeyId: 'anybody', secretAccessKey: 'anything' };
  return openS3Client({ endpoint, credentials, clock: systemClock, random: seededRandom(1) });
}

describe.skipIf(!isThere)(title, () => {
  test('is found to have conditional writes and times in whole seconds', async () => {
    const place = placeVolume(newClient(), 'bucket', 'volume');
    await createS3Volume({ place, storeId, clock: systemClock, random: systemRandom });
    const options = { place, storeId, capacityBytes: 2 ** 40, clock: systemClock, random: systemRandom };
    const volume = await openS3Volume(options);
    const { conditionalPut, timeStepMs } = volume.target;
    await volume.close();
    expect([conditionalPut, timeStepMs]).toEqual([true, 1000]);
  });

  s3RepositoryTests(() => ({ endpoint, bucket: 'bucket', accessKeyId: 'anybody', secretAccessKey: 'anything' }));

  test('supports all operations of a volume', async () => {
    const client = newClient();
    const at = (key: string) => ({ bucket: 'verbs', key });
    const read = (key: string) => client.getBytes(at(key), { maxBytes: 2 ** 24 });
    await client.createBucket('verbs');
    const body = seededRandom(1).bytes(5 * 2 ** 20);
    const stream = {
      bytes: body.byteLength,
      open: async function* () {
        yield body;
      },
    };
    await client.put(at('a b/ä+&=%'), body, { headers: { contentType: 'text/plain', metadata: { a: 'b' } } });
    await client.put(at('stream'), stream);
    expect(equalBytes(await read('a b/ä+&=%'), body)).toBe(true);
    expect(equalBytes(await read('stream'), body)).toBe(true);
    expect((await client.head(at('a b/ä+&=%'))).headers).toEqual({ contentType: 'text/plain', metadata: { a: 'b' } });
    await client.copy(at('a b/ä+&=%'), at('copy'));
    const upload = { ...at('parts'), uploadId: await client.createUpload(at('parts')) };
    const parts = [
      { number: 1, etag: await client.uploadPart(upload, 1, body) },
      { number: 2, etag: await client.copyPart(upload, 2, { ...at('copy'), range: { from: 0, to: 100 } }) },
    ];
    expect((await Array.fromAsync(client.listParts(upload))).flat().map(({ number }) => number)).toEqual([1, 2]);
    expect((await Array.fromAsync(client.listUploads('verbs'))).flat()).toMatchObject([{ key: 'parts' }]);
    await client.completeUpload(upload, parts);
    expect(equalBytes(await read('parts'), concatBytes(body, body.subarray(0, 100)))).toBe(true);
    await expect(client.put(at('copy'), utf8('x'), { ifNoneMatch: '*' })).rejects.toMatchObject({
      code: 'precondition_failed',
    });
    const pages = await Array.fromAsync(client.list('verbs', { pageKeys: 3 }));
    const objects = pages.flatMap((page) => page.objects);
    expect(objects.map(({ key }) => key)).toEqual(['a b/ä+&=%', 'copy', 'parts', 'stream']);
    await expect(client.deleteBucket('verbs')).rejects.toMatchObject({ code: 'not_empty' });
    expect(await client.deleteObjects('verbs', objects)).toEqual([]);
    await client.deleteBucket('verbs');
    await expect(client.get(at('copy'))).rejects.toMatchObject({ code: 'not_found', details: { what: 'bucket' } });
    client.close();
  });
});
