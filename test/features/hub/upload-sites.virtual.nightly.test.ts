/** Uploads through a replica, and reads there while the commits arrive. */
import { expect, test } from 'vitest';
import { MiB } from '../../../src/base/units.ts';
import { hubEndpoint, repositoryKey } from '../../../src/contracts/hub/layout.ts';
import { startJoinedSites } from '../../support/joined-sites.ts';
import { sized } from '../../support/size.ts';
import { model } from './read-requests.ts';
import { keysBelow, readOverS3 } from './revisions-over-s3.ts';
import { lines, Uploader } from './uploader.ts';

test('a replica forwards an upload, and shows each commit as a whole', { timeout: 180_000 }, async () => {
  await using sites = await startJoinedSites(['home', 'replica']);
  const { home, replica } = sites;
  await home.client().createBucket({ Bucket: 'bucket' });
  await home.admin.replicateBucket({ bucket: 'bucket', sites: ['replica'] });
  // A replica forwards reads until its first copy is complete, and may then answer from an earlier state than the home.
  const replication = async () => (await replica.admin.listReplication({}))[0]?.links[0]?.state;
  await expect.poll(replication, { timeout: 60_000 }).toBe('in-sync');
  const hub = new Uploader(hubEndpoint(replica.server.endpoint, 'bucket'), home.server.credentials);
  const s3 = replica.client();
  await expect.poll(async () => (await hub.create()).status, { timeout: 60_000 }).toBe(200);
  await expect.poll(() => keysBelow(s3, repositoryKey(model)), { timeout: 60_000 }).toHaveLength(1);
  const names = ['a', 'b', 'c', 'd', 'e', 'weights'];
  const versions = '0123456789'.slice(0, sized({ sample: 3, full: 10 })).split('');
  // The weights take longer to replicate than the documents that are written after them.
  const weightsOf = (version: string) => version.repeat(2 * MiB);
  const upload = async () => {
    for (const version of versions) {
      await hub.upload(weightsOf(version));
      const small = names.slice(0, -1).map((name) => lines.file(name, version));
      expect((await hub.commit([...small, lines.large('weights', weightsOf(version))])).status).toBe(200);
    }
  };
  const versionOf = (files: Record<string, string> = {}) => {
    const firsts = Object.values(files).map((content) => content[0]);
    if (firsts.length > 0) expect(firsts).toEqual(names.map(() => files.a));
    return files.a;
  };
  const watch = async () => {
    do versionOf((await hub.read())?.files);
    while (versionOf(await readOverS3(s3)) !== versions.at(-1));
  };
  await Promise.all([upload(), watch()]);
  expect(versionOf(await readOverS3(home.client()))).toBe(versions.at(-1));
  await expect.poll(() => keysBelow(s3, 'models/team/model/.hub/incoming/'), { timeout: 60_000 }).toEqual([]);
  expect((await hub.remove()).status).toBe(200);
  await expect.poll(() => keysBelow(s3, ''), { timeout: 60_000 }).toEqual([]);
});
