/**
 * Downloads a huge file with `hf download`. The store holds it in a few shared blocks, but the client needs the space
 * in the temporary directory. For a file below 50 GB, the server's limit for plain HTTP is lowered to match.
 */
import { createHash, randomBytes } from 'node:crypto';
import { mkdtemp, open, rm, statfs } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { commitKey, hubEndpoint, revisionPrefix } from '../../../../src/contracts/hub/layout.ts';
import { bodyOf } from '../../../../src/features/hub/hub-bucket.ts';
import { headersWithHash } from '../../../../src/features/hub/incoming.ts';
import type { CompletedPart, ObjectStore } from '../../../../src/store/object/store.ts';
import { describeClient, output } from '../../../api/s3/stock-clients/support/presence.ts';
import { startTestS3Api, testKey } from '../../../support/s3-api.ts';
import { sized } from '../../../support/size.ts';
import { hfCommand, hubClient, hubEnvironment } from '../clients.ts';
import { model, tokenOf } from '../read-requests.ts';
import { storeRepository } from '../stored-repository.ts';

const minBytes = sized({ sample: 150e6, full: 50.1e9 });
const { bavail, bsize } = await statfs(tmpdir());
const client =
  bavail * bsize > minBytes + 2e9
    ? await hubClient()
    : ({ missing: `the temporary directory needs ${minBytes + 2e9} free bytes`, cannotHave: true } as const);

/** The sizes are odd, so that bytes from a wrong offset never look right. */
const sources = [1, 3, 7].map((more) => randomBytes(20 * 2 ** 20 + more));

/** Resolves with the parts of the file. */
async function storeHugeFile(store: ObjectStore): Promise<Buffer[]> {
  for (const [at, source] of sources.entries())
    await store.put('bucket', `source-${at}`, { body: bodyOf(source), headers: { metadata: {} } });
  const commit = await storeRepository(store, model, {});
  const [order, hash] = [[] as number[], createHash('sha256')];
  let size = 0;
  while (size < minBytes) {
    const at = Math.floor(Math.random() * sources.length);
    const source = sources[at] as Buffer;
    order.push(at);
    hash.update(source);
    size += source.byteLength;
  }
  const [key, sha256] = [`${revisionPrefix(model, commit.id)}huge.bin`, hash.digest('hex')];
  const id = await store.createUpload('bucket', key, { headers: headersWithHash(sha256) });
  const [upload, parts] = [{ bucket: 'bucket', key, id }, [] as CompletedPart[]];
  for (const at of order) {
    const number = parts.length + 1;
    const { etag } = await store.copyPart({ bucket: 'bucket', key: `source-${at}` }, { ...upload, number });
    parts.push({ number, etag });
  }
  await store.completeUpload(upload, { parts });
  const document = JSON.stringify({ ...commit, files: [{ path: 'huge.bin', size, sha256, oid: commit.id }] });
  await store.put('bucket', commitKey(model, commit.id), {
    body: bodyOf(Buffer.from(document)),
    headers: { metadata: {} },
  });
  return order.map((at) => sources[at] as Buffer);
}

describeClient('hf download', client, (tool) => {
  test('a file that is too large for plain HTTP arrives intact', async () => {
    await using api = await startTestS3Api({ limits: minBytes > 50e9 ? {} : { maxPlainHubFileBytes: minBytes - 1 } });
    const parts = await storeHugeFile(api.storage.store);
    const home = await mkdtemp(join(tmpdir(), 'copyset-huge-'));
    onTestFinished(() => rm(home, { recursive: true }));
    const endpoint = hubEndpoint(`http://127.0.0.1:${api.server.address.port}`, 'bucket');
    await output(
      hfCommand(tool),
      ['download', model.id, '--local-dir', home],
      hubEnvironment({ endpoint, token: tokenOf(testKey), home }),
    );
    expect(api.records.map(({ operation }) => operation)).not.toContain('HubDownload');
    await using file = await open(join(home, 'huge.bin'));
    const memory = Buffer.alloc(21 * 2 ** 20);
    for (const [at, part] of parts.entries()) {
      const { bytesRead } = await file.read(memory, 0, part.byteLength);
      expect(memory.subarray(0, bytesRead).equals(part), `part ${at}`).toBe(true);
    }
    expect((await file.read()).bytesRead).toBe(0);
  });
});
