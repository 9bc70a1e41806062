/**
 * Ages the first site before the tenants begin. It gets many old objects, garbage on its volumes, and a rule that is
 * overdue. The audit lists all old objects, and reads each of their contents.
 */
import { mapBounded } from '../../../src/base/async/promises.ts';
import { managedCatalog } from '../../../src/base/config/value.ts';
import { pick, type Random } from '../../../src/base/random.ts';
import { until } from '../../support/until.ts';
import { systemDisk } from '../backends/backend.ts';
import { command, eventually, readyNode } from '../checks/deferred.ts';
import { isSuccess } from '../clients/endpoints.ts';
import { expireAfter, lifecycleOf, OwnBucket, rule } from '../clients/own-bucket.ts';
import type { Site } from '../deployment/deployment.ts';
import type { Node } from '../deployment/node.ts';
import { isManaged } from '../deployment/plan.ts';
import { now } from '../timeline.ts';
import type { World } from '../world.ts';
import { agedBucket, expiry, oldObject, templateCount, templateKey } from './old-objects.ts';

type Past = { readonly count: number; readonly agedAtMs: number; readonly contents: readonly Buffer[] };

const requestsAtOnce = 8;

/** Returns the audit of the old objects, which needs a healthy deployment. */
export async function ageStore(world: World, count: number, random: Random): Promise<() => Promise<void>> {
  const site = world.deployment.sites[0] as Site;
  const bucket = new OwnBucket(world, agedBucket, await readyNode(site));
  // A busy machine can refuse a request without any fault.
  const send = (method: string, path: string, body?: Uint8Array | string) =>
    until(`${method} ${path}`, async () => isSuccess(await bucket.ask(method, path, body)), {
      withinMs: 120_000,
      pollMs: 500,
    });
  const [code] = Object.values(site.plan.codes ?? {});
  await command(world, bucket.node, `bucket create ${agedBucket} ${code === undefined ? '' : `--erasure ${code}`}`);
  const noise = () => Buffer.from(random.bytes(pick(random, [5_000, 5_000, 20_000, 140_000])));
  const contents = Array.from({ length: templateCount }, noise);
  await mapBounded([...contents.entries()], requestsAtOnce, async ([number, content]) => {
    for (const body of [noise(), content]) await send('PUT', templateKey(number), body);
  });
  const past = { count, agedAtMs: 1000 * Math.floor(now() / 1000), contents };
  await multiply(site, bucket.node, past);
  // From now on, only the old objects keep these blocks alive.
  await mapBounded([...contents.keys()], requestsAtOnce, (number) => send('DELETE', templateKey(number)));
  await send('PUT', '?lifecycle=', lifecycleOf(rule(`<Prefix>${expiry.prefix}</Prefix>`, expireAfter(expiry.days))));
  world.timeline.say(`Site ${site.name} has ${count} objects that are up to two years old.`);
  return () => auditOldObjects(bucket, past);
}

async function multiply({ plan, options }: Site, { host }: Node, { count, agedAtMs }: Past): Promise<void> {
  if (host.runScript === undefined) throw new Error('Only real machines can start from an aged store.');
  const url = isManaged(plan) ? managedCatalog : (options as { catalog?: string }).catalog;
  if (url === undefined) await host.kill();
  const args = [host.path(systemDisk, 'data'), count, agedAtMs, url ?? []].flat().map(String);
  await host.runScript(`${import.meta.dirname}/multiply.ts`, args);
  host.boot();
}

async function auditOldObjects(bucket: OwnBucket, { count, agedAtMs, contents }: Past): Promise<void> {
  const { world } = bucket;
  const objects = Array.from({ length: count }, (_, number) => oldObject(number, agedAtMs));
  const kept = objects.filter(({ isDue }) => !isDue);
  await eventually(world, 'listing of the old objects', async () => {
    const listed = new Map((await bucket.versions()).map((version) => [version.key, version]));
    const lost = kept.find(({ key, template, modifiedAtMs }) => {
      const version = listed.get(key);
      return version?.modifiedMs !== modifiedAtMs || version.bytes !== contents[template]?.length;
    });
    if (lost !== undefined) world.timeline.report('data', `The old object ${lost.key} is missing or has changed.`);
    return listed.size > kept.length ? `${listed.size - kept.length} objects should be gone.` : undefined;
  });
  for (const [template, key] of new Map(kept.map((each) => [each.template, each.key]))) {
    await eventually(
      world,
      'content of an old object',
      async () => {
        const isRight = (await bucket.read(key))?.equals(contents[template] as Buffer);
        if (!isRight) world.timeline.report('data', `The old object ${key} has lost its content.`);
        return undefined;
      },
      'data',
    );
  }
}
