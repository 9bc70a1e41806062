/** This program continues the sites of each release, and restores its backup. */

import { join } from 'node:path';
import { expect, test } from 'vitest';
import { whyNoEtcd } from '../../../../tools/engines/etcd.ts';
import { S3Client } from '../../../support/client.ts';
import { startDev } from '../../../support/dev-process.ts';
import { whole } from '../../../support/whole.ts';
import { patternOf } from '../small-store.ts';
import { confirmDate, openExample, releasesWith } from './examples.ts';
import { addressOf, credentialsIn, hubFile, nodes, objects, pending, run, Sites } from './sites.ts';

const missing = whyNoEtcd();
const waiting = { timeout: 90_000, interval: 250 };

/** Returns the objects that are missing or have another content. */
async function wrongIn(client: S3Client, expected: readonly (typeof pending)[] = [...objects, pending]) {
  const answers = await Promise.all(expected.map(({ bucket, key }) => client.get(bucket, key)));
  return expected.filter((object, at) => answers[at]?.body.equals(patternOf(object)) !== true);
}

test.for(releasesWith('sites.tar.zst'))(
  'the sites and the edge of %s serve and replicate',
  { timeout: 900_000 },
  async (release, { skip }) => {
    skip(missing !== undefined, missing);
    await using folder = await openExample(release, 'sites');
    await using sites = await Sites.in(folder.path);
    const { root, reader, edge, hubToken } = credentialsIn(folder.path);

    // These two start first, so that they can serve only what they have stored.
    await Promise.all([sites.start('edge'), sites.start('west')]);
    using cache = sites.client('edge', edge);
    expect(await wrongIn(cache, [objects[1]])).toEqual([]);
    using west = sites.client('west', root);
    expect(await wrongIn(west)).toEqual([pending]);
    const url = `http://${addressOf('west')}/_hf/hub/${hubFile.repo}/resolve/main/${hubFile.path}`;
    expect(await (await fetch(url, { headers: { authorization: `Bearer ${hubToken}` } })).text()).toBe(hubFile.text);

    await Promise.all(nodes.map((node) => sites.start(node)));
    for (const member of ['a', 'west'] as const) await confirmDate(sites.path(member));
    for (const member of ['a', 'west'] as const)
      await expect.poll(() => sites.status(member), waiting).toMatchObject({ safety: whole, problems: [] });
    using reading = sites.client('b', reader);
    expect(await wrongIn(reading)).toEqual([]);
    await expect.poll(() => wrongIn(west), waiting).toEqual([]);
    expect(await sites.run('a', 'scrub', '--deep')).not.toHaveProperty('findings');

    const added = ['copies', 'coded', 'standby'].map((bucket) => ({ ...pending, bucket, key: 'new', seed: 9 }));
    for (const object of added) await west.put(object.bucket, object.key, patternOf(object));
    expect(await wrongIn(reading, added)).toEqual([]);
    await expect.poll(() => wrongIn(cache, added.slice(0, 1)), waiting).toEqual([]);
    await sites.run('west', 'site', 'verify');
  },
);

test.each(releasesWith('backup.tar.zst'))(
  'the backup of %s is restored with its versions and keys',
  async (release) => {
    await using folder = await openExample(release, 'backup');
    const path = (name: string) => join(folder.path, name);
    const masterKey = ['--master-key-file', path('master-key')];
    const from = [path('repository'), '--backup-key-file', path('key')];
    await run('backup', 'restore', ...from, ...masterKey, '--dir', path('restored'), '--volumes', '6');
    await using dev = await startDev(path('restored'), ...masterKey);
    const { root, reader } = credentialsIn(folder.path);
    using reading = new S3Client({ ...dev.ready, ...reader });
    expect(await wrongIn(reading)).toEqual([]);
    using client = new S3Client({ ...dev.ready, ...root });
    expect(await client.get('copies', 'deleted')).toBeUndefined();
    expect((await client.listVersions('copies')).filter((each) => each.includes('deleted'))).toHaveLength(2);
  },
);
