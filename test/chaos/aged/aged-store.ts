/**
 * Ages the first site before the tenants begin. It gets many old objects, garbage on its volumes, and a rule that is
 * overdue. The audit lists all old objects, and reads each of their contents.
 */
import { mapBounded } from '../../../src/base/async/promises.ts';
import { pick, type Random } from '../../../src/base/random.ts';
import { managedCatalog } from '../../../src/contracts/options/values.ts';
import { until } from '../../support/until.ts';
import { systemDisk } from '../backends/backend.ts';
import { command, eventually, readyNode } from '../checks/deferred.ts';
import { isSuccess } from '../clients/endpoints.ts';
import { expireAfter, lifecycleOf, OwnBucket, rule } from '../clients/own-bucket.ts';
import type { Site } from '../deployment/deployment.ts';
import { isManaged } from '../deployment/plan.ts';
import { now } from '../timeline.ts';
import type { World } from '../world.ts';
import { expiry, oldObject, templateCount, templateKey } from './old-objects.ts';

type OldBucket = { readonly name: string; readonly count: number; readonly code?: string | undefined };

export type Past = {
  readonly bucket: OwnBucket;
  readonly count: number;
  readonly agedAtMs: number;
  readonly contents: readonly Buffer[];
};

const requestsAtOnce = 8;

export async function ageStore(world: World, { name, count, code }: OldBucket, random: Random): Promise<Past> {
  const site = world.deployment.sites[0] as Site;
  const bucket = new OwnBucket(world, name, await readyNode(site));
  // A busy machine can refuse a request without any fault.
  const send = (method: string, path: string, body?: Uint8Array | string) =>
    until(`${method} ${path}`, async () => isSuccess(await bucket.ask(method, path, body)), {
      withinMs: 120_000,
      pollMs: 500,
    });
  await command(world, bucket.node, `bucket create ${name} ${code === undefined ? '' : `--erasure ${code}`}`);
  // A restore handles the bytes of every object, even if they are shared, so a huge bucket has few large ones.
  const sizes = [...Array<number>(count > 100_000 ? 50 : 2).fill(5_000), 20_000, 140_000];
  const noise = () => Buffer.from(random.bytes(pick(random, sizes)));
  const contents = Array.from({ length: templateCount }, noise);
  await mapBounded([...contents.entries()], requestsAtOnce, async ([number, content]) => {
    for (const body of [noise(), content]) await send('PUT', templateKey(number), body);
  });
  const past = { bucket, count, agedAtMs: 1000 * Math.floor(now() / 1000), contents };
  await multiply(site, past);
  // From now on, only the old objects keep these blocks alive.
  await mapBounded([...contents.keys()], requestsAtOnce, (number) => send('DELETE', templateKey(number)));
  await send('PUT', '?lifecycle=', lifecycleOf(rule(`<Prefix>${expiry.prefix}</Prefix>`, expireAfter(expiry.days))));
  world.timeline.say(`The bucket ${name} has ${count} objects that are up to two years old.`);
  return past;
}

async function multiply({ plan, options }: Site, { bucket, count, agedAtMs }: Past): Promise<void> {
  const { host } = bucket.node;
  if (host.runScript === undefined) throw new Error('Only real machines can start from an aged store.');
  const url = isManaged(plan) ? managedCatalog : (options as { catalog?: string }).catalog;
  if (url === undefined) await host.kill();
  const args = [host.path(systemDisk, 'data'), bucket.name, count, agedAtMs, url ?? []].flat().map(String);
  await host.runScript(`${import.meta.dirname}/multiply.ts`, args);
  host.boot();
}

/** The node must be healthy. It can be in any site that has the bucket. */
export async function auditOldObjects(past: Past, node = past.bucket.node): Promise<void> {
  const { count, agedAtMs, contents } = past;
  const bucket = past.bucket.at(node);
  const { world } = bucket;
  const examples = new Map<number, string>();
  await eventually(world, 'listing of the old objects', async () => {
    const { isIntact, extra } = await listOldObjects(bucket, past);
    let lost: string | undefined;
    for (let number = 0; number < count; number++) {
      const { key, template, isDue } = oldObject(number, agedAtMs);
      if (isDue) continue;
      examples.set(template, key);
      if (!isIntact[number]) lost ??= key;
    }
    if (lost !== undefined)
      world.timeline.report('data', `The old object ${bucket.name}/${lost} is missing or has changed at ${node.name}.`);
    return extra > 0 ? `${extra} objects should be gone at ${node.name}.` : undefined;
  });
  for (const [template, key] of examples) {
    await eventually(
      world,
      'content of an old object',
      async () => {
        const isRight = (await bucket.read(key))?.equals(contents[template] as Buffer);
        if (!isRight)
          world.timeline.report('data', `The old object ${bucket.name}/${key} has lost its content at ${node.name}.`);
        return undefined;
      },
      'data',
    );
  }
}

async function listOldObjects(bucket: OwnBucket, { count, agedAtMs, contents }: Past) {
  const isIntact = new Uint8Array(count);
  let extra = 0;
  for await (const page of bucket.pagesOfVersions()) {
    for (const { key, modifiedMs, bytes } of page) {
      const number = Number(key.split('/').at(-1));
      const old = oldObject(number, agedAtMs);
      if (old.key !== key || old.isDue || isIntact[number] !== 0) extra++;
      else isIntact[number] = Number(modifiedMs === old.modifiedAtMs && bytes === contents[old.template]?.length);
    }
  }
  return { isIntact, extra };
}
