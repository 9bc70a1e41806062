/** Uploads and removals that meet policies, quotas, forged documents and each other. */
import { once } from 'node:events';
import { request } from 'node:http';
import { expect, test, vi } from 'vitest';
import { systemClock } from '../../../src/base/clock.ts';
import { MiB } from '../../../src/base/units.ts';
import { revisionPrefix } from '../../../src/contracts/hub/layout.ts';
import { bodyOf } from '../../../src/features/hub/hub-bucket.ts';
import { setQuota } from '../../../src/store/catalog/quotas.ts';
import { allow, model } from './read-requests.ts';
import { cleanUp, visibleCommits } from './stored-state.ts';
import { lines, startWithModel, Uploader } from './uploader.ts';

const limit = ({ api }: Awaited<ReturnType<typeof startWithModel>>, bytes: number) =>
  setQuota(api.storage.kv, 'bucket', bytes, { clock: systemClock });

/** Makes the next call of `method` whose arguments contain `text` wait. Resolves with a function that resumes it. */
function pause<Name extends string>(store: Record<Name, (...args: never[]) => unknown>, method: Name, text: string) {
  const original = store[method];
  return new Promise<() => void>((resolve) => {
    store[method] = async (...args) => {
      if (JSON.stringify(args.slice(0, 2)).includes(text)) {
        store[method] = original;
        await new Promise<void>((resume) => resolve(resume));
      }
      return original(...args);
    };
  });
}

test('a prune keeps a new commit that was unfinished when the prune first saw it', async () => {
  await using hub = await startWithModel();
  await hub.commit([lines.file('a', '0')]);
  const listing = pause(hub.store, 'list', 'team/model/"');
  const pruning = hub.send('POST', 'prune', { keep: 2 });
  const resumeListing = await listing;
  const document = pause(hub.store, 'put', '/.hub/commits/');
  const committing = hub.commit([lines.file('a', '1')]);
  const resumeCommit = await document;
  const marking = pause(hub.store, 'put', 'repository.json');
  resumeListing();
  const resumeMarking = await marking;
  resumeCommit();
  const { commitOid } = (await committing).body;
  await hub.commit([lines.file('a', '2')]);
  resumeMarking();
  await pruning;
  expect((await hub.read(commitOid))?.files).toEqual({ a: '1' });
});

test('in a full bucket, the name of a repository stays taken until its files are deleted', async () => {
  await using hub = await startWithModel();
  // With so many commits to list, the repository's document needs more space than its record.
  for (let at = 0; at < 15; at++) await hub.commit([lines.file('a', `old ${at}`)]);
  await limit(hub, 1);
  const deleting = pause(hub.store, 'delete', '/a"');
  const removal = hub.remove();
  const resume = await deleting;
  // A change of the quota refuses deletes for a moment, so those of the other objects must have ended.
  await expect.poll(() => hub.api.keys()).toHaveLength(2);
  await limit(hub, MiB);
  expect((await hub.create()).status).toBe(409);
  resume();
  expect([(await removal).status, await hub.api.keys()]).toEqual([200, []]);
});

test('a forged list of unfinished commits does not destroy the versions of other objects', async () => {
  await using hub = await startWithModel();
  await hub.store.changeBucket('bucket', { versioning: 'enabled' });
  const commit = 'a'.repeat(40);
  const key = `${revisionPrefix(model, commit)}checkpoint`;
  const { versionId } = await hub.store.put('bucket', key, {
    body: bodyOf(Buffer.from('x')),
    headers: { metadata: {} },
  });
  await hub.changeDocument({ unlisted: [{ commit, since: new Date(0).toISOString(), isDiscarded: true }] });
  await cleanUp(hub.store);
  expect((await hub.store.head('bucket', key)).versionId).toBe(versionId);
});

test("the bucket's default encryption satisfies a policy that requires it", async () => {
  await using hub = await startWithModel();
  const Condition = { StringNotEquals: { 's3:x-amz-server-side-encryption': 'AES256' } };
  const statements = [allow('s3:*', '*'), { ...allow('s3:PutObject', '*'), Effect: 'Deny', Condition }];
  const careful = Uploader.of(hub.api, await hub.api.createKey('careful', statements));
  expect((await careful.commit([lines.file('a', '1')])).status).toBe(403);
  await hub.store.changeBucket('bucket', { encryption: { kind: 'sse-s3' } });
  await careful.upload('large');
  const { commitOid } = (await careful.commit([lines.large('a', 'large')])).body;
  expect((await hub.store.head('bucket', `${revisionPrefix(model, commitOid)}a`)).encryption?.kind).toBe('sse-s3');
});

test('an upload that cannot fit into the quota is refused before its data is sent', async () => {
  await using hub = await startWithModel();
  await hub.commit([lines.file('a', 'x'.repeat(6000))]);
  await limit(hub, 10_000);
  const announce = (size: number) => hub.send('POST', 'preupload/main', { files: [{ path: 'a', size }] });
  expect((await announce(6000)).status).toBe(200);
  expect((await announce(6001)).body.error).toMatch(/needs at least .* quota .*copyset hub prune/);
  expect((await visibleCommits(hub.store)).commits.size).toBe(2);
});

test('a body that is sent in chunks of one byte is not held in that many pieces', async () => {
  await using hub = await startWithModel();
  const content = 'x'.repeat(5000);
  const href = (await hub.actionsFor(content))?.upload.href ?? '';
  using write = vi.spyOn(hub.api.storage.context.blocks, 'write');
  const sending = request(href, { method: 'PUT' });
  for (const byte of content) sending.write(byte);
  const [response] = await once(sending.end(), 'response');
  expect(response.resume().statusCode).toBe(200);
  expect(write.mock.calls.map(([block]) => [block.payloadBytes, block.payload.length])).toEqual([[content.length, 1]]);
  await hub.commit([lines.large('weights', content)]);
  expect((await hub.read())?.files.weights).toBe(content);
});
