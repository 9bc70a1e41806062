/** Changes settings through any node, and checks that each change is in force on all nodes when its call returns. */
import { isCopysetError } from '../../../../src/base/errors.ts';
import { pick } from '../../../../src/base/random.ts';
import { addAccessKey, changeAccessKey, findKeyChain } from '../../../../src/store/catalog/access-keys.ts';
import { bodyOf } from '../../../support/bodies.ts';
import { expectExcuse, Violation } from '../../model/violation.ts';
import type { Request } from '../site/machine.ts';
import type { SimulatedSite } from '../site/site.ts';
import { drawContent, etagOf } from './contents.ts';

/** The value of a setting is a number that increases with every change. */
type Setting = {
  readonly name: string;
  readonly change: (value: number) => Request<unknown>;
  readonly read: Request<string | undefined>;
};

const accessKeyId = 'KEY';
const timeoutMs = 15_000;
const maxPauseMs = 3_000;

const settings: readonly Setting[] = [
  {
    name: 'bucket policy',
    change:
      (value) =>
      ({ store }, call) =>
        store.changeBucket('plain', { policy: String(value) }, call),
    read: async ({ store }, call) => (await store.headBucket('plain', call)).documents.policy,
  },
  {
    name: 'versioning',
    change:
      (value) =>
      ({ store }, call) =>
        store.changeBucket('suspended', { cors: String(value), versioning: value % 3 ? 'suspended' : 'enabled' }, call),
    read: async ({ store }, call) => (await store.headBucket('suspended', call)).documents.cors,
  },
  {
    name: 'policy of an access key',
    change:
      (value) =>
      ({ storage }, call) =>
        changeAccessKey(storage.context.kv, accessKeyId, { policy: String(value) }, call),
    read: async ({ storage }, call) => (await findKeyChain(storage.context.kv, accessKeyId, call))[0]?.policy,
  },
];

export async function prepareSettings(site: SimulatedSite): Promise<void> {
  const key = { accessKeyId, name: 'user', createdAtMs: 0, encryptedSecret: Uint8Array.of(0), policy: '0' };
  await site.request(({ storage }) => addAccessKey(storage.context.kv, key), timeoutMs);
}

export async function changeSettings(site: SimulatedSite, isOver: () => boolean): Promise<void> {
  const { random, clock, tally } = site.world;
  for (let value = 1; !isOver(); value++) {
    const { name, change, read } = pick(random, settings);
    // The nodes read the old value first, so that they have it in their caches.
    await askAll(site, read, () => undefined, 100);
    await clock.sleep(random.float() * maxPauseMs);
    // An attempt that timed out can still overwrite a later one, unless it has ended on its node.
    if (!(await succeeds(site.request(change(value), Number.POSITIVE_INFINITY)))) continue;
    tally.operated(`change of ${name}`);
    const findProblem = (found: string | undefined) =>
      Number(found) >= value ? undefined : `still has the ${name} ${found}, although ${value} was acknowledged`;
    site.world.watch(askAll(site, read, findProblem, timeoutMs));
  }
}

/** Creates a bucket, uses it and deletes it, again and again. No node may confuse it with its predecessor. */
export async function recreateBucket(site: SimulatedSite, isOver: () => boolean): Promise<void> {
  const { random, clock, tally } = site.world;
  const [bucket, headers] = ['reborn', { metadata: {} }];
  /** Repeats the request until it succeeds or fails with the code that means that an earlier attempt has. */
  const insist = async (request: Request<unknown>, done?: 'already_exists' | 'not_found') => {
    const attempt = () =>
      site.request(request, Number.POSITIVE_INFINITY).catch((error: unknown) => {
        if (done === undefined || !isCopysetError(error, done)) throw error;
      });
    while (!(await succeeds(attempt()))) await clock.sleep(500);
  };
  const remove: Request<void> = async ({ store }, call) => {
    for (let isGone = false; !isGone;) {
      await store.delete(bucket, 'key', call);
      isGone = await store.deleteBucket(bucket, call).then(() => true, falseIfNotEmpty);
    }
  };
  const head: Request<string> = ({ store }, call) => store.head(bucket, 'key', call).then(({ etag }) => etag, codeOf);
  while (!isOver()) {
    const bytes = drawContent(random);
    await insist(({ store }, call) => store.createBucket(bucket, call), 'already_exists');
    await insist(({ store }, call) => store.put(bucket, 'key', { body: bodyOf(bytes), headers }, call));
    const findProblem = (etag: string) => (etag === etagOf(bytes) ? undefined : `finds ${etag} in the new bucket`);
    await askAll(site, head, findProblem, 1_000);
    await insist(remove, 'not_found');
    tally.operated('bucket created again');
    await clock.sleep(random.float() * 2 * maxPauseMs);
  }
}

/** Asks all nodes at once. A node may fail to answer, but it must not give an answer that has a problem. */
async function askAll<T>(
  site: SimulatedSite,
  request: Request<T>,
  findProblem: (answer: T) => string | undefined,
  withinMs: number,
): Promise<void> {
  const answers = site.machines.map(async (machine) => {
    const problem = findProblem(await machine.request(request, withinMs));
    if (problem !== undefined) throw new Violation(`${machine.name} ${problem}`);
  });
  await Promise.all(answers.map(succeeds));
}

/** Rejects only if the error is not one that faults can cause. */
export async function succeeds(request: Promise<unknown>): Promise<boolean> {
  try {
    await request;
    return true;
  } catch (error) {
    expectExcuse(error, "an operator's request");
    return false;
  }
}

function falseIfNotEmpty(error: unknown): false {
  if (!isCopysetError(error, 'not_empty')) throw error;
  return false;
}

function codeOf(error: unknown): string {
  if (!isCopysetError(error, 'not_found')) throw error;
  return `no ${String(error.details.what)}`;
}
