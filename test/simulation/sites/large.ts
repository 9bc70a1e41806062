/** Fills and measures the catalogs of simulated sites. */
import { present } from '../../../src/base/assert.ts';
import { findBucket } from '../../../src/store/catalog/buckets.ts';
import { versionCodec, versionKey } from '../../../src/store/catalog/records/version.ts';
import { commitEach, type KeyRange, scanPages } from '../../../src/store/catalog/stored.ts';
import { deleteMarker } from '../../../src/store/catalog/versions.ts';
import { bodyOf } from '../../support/bodies.ts';
import type { Story } from './story.ts';
import { bucket } from './world.ts';

export function running(sites: Story, site: string) {
  return present(sites.site(site).running, `site ${site}`);
}

/** Adds old delete markers to the home, because they need no blocks. */
export async function addVersions(sites: Story, count: number, keyOf: (at: number) => string): Promise<void> {
  const { kv } = running(sites, 'a').context;
  const { id } = (await findBucket(kv, bucket)).record;
  const commits = Array.from({ length: count }, (_, at) => {
    const version = { ...deleteMarker(keyOf(at)), stamp: at + 1, site: 0, isNull: false, modifiedAtMs: 0 };
    return { put: [{ key: versionKey(id, version), value: versionCodec.encode(version) }] };
  });
  await commitEach(kv, commits);
}

export async function bytesIn(sites: Story, site: string, range: KeyRange): Promise<number> {
  const entries = (await Array.fromAsync(scanPages(running(sites, site).context.kv, range))).flat();
  return entries.reduce((sum, { key, value }) => sum + key.byteLength + value.byteLength, 0);
}

export function allInSync(sites: Story): Promise<void> {
  return sites.until('all links are in sync', async () =>
    (await sites.replication().status()).every(({ links }) => links.every(({ state }) => state === 'in-sync')),
  );
}

export function putIn(sites: Story, name: string, key: string) {
  const client = sites.replication().guard(sites.store());
  return client.put(name, key, { headers: { metadata: {} }, body: bodyOf(Buffer.from(key)) });
}

export async function addBuckets(sites: Story, names: readonly string[]): Promise<void> {
  for (const name of names) {
    await sites.store().createBucket(name);
    await sites.replication().replicate(name, { sites: ['b'] });
  }
  await allInSync(sites);
}
