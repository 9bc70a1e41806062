/** Starts requests at a steady rate, whether or not the earlier ones have been answered. */
import { setTimeout as sleep } from 'node:timers/promises';
import { pick, type Random, seededRandom } from '../../../src/base/random.ts';
import { type BucketPlan, hubBucket, publishedBucket } from '../deployment/plan.ts';
import type { World } from '../world.ts';
import { readAtEdge, writeAtEdge } from './edge.ts';
import { chooseEndpoint, type Tenant } from './endpoints.ts';
import { compareAndSet, lock, withRival } from './exclusion.ts';
import { attack } from './hostile.ts';
import { commit, deleteAndPrune } from './hub.ts';
import { list, listFolders } from './listings.ts';
import { readAtMirror } from './mirror.ts';
import {
  type Action,
  copy,
  failCondition,
  get,
  getRange,
  put,
  putAgain,
  putDamaged,
  putSlowly,
  remove,
  removeInBatch,
} from './objects.ts';
import { changeTags, conflict, deleteVersion, overwrite } from './overwrites.ts';
import { encrypt, lockVersion, publish, waitForSites } from './protection.ts';
import { revoke } from './revocations.ts';
import { Session } from './session.ts';
import { copyPart, putInParts, putInTwoParts, uploadSlowly } from './uploads.ts';

/** These tenants only ever add data and history, so they are slow in the long run. */
const meanPauseMs = { long: 4_000, light: 1_000, heavy: 300 };
/** The limit keeps a machine that hangs from collecting ever more requests. */
const maxActionsPerHost = 12;
const costlyActions = { light: 1, heavy: 3 };

type Kind = {
  readonly act: Action;
  readonly fits: (bucket: BucketPlan) => boolean;
  /** The number of its cards in the deck; one by default. */
  readonly cards?: number;
  /** The action writes megabytes, so it stops after `costlyActions` successes. */
  readonly isCostly?: boolean;
  /** Clients can compete only if they belong to one tenant. */
  readonly competes?: boolean;
};

const isHub = ({ name }: BucketPlan) => name === hubBucket;
const isPlain = (bucket: BucketPlan) => !isHub(bucket);
const isPublished = ({ name }: BucketPlan) => name === publishedBucket;
const plainWith = (test: (bucket: BucketPlan) => boolean) => (bucket: BucketPlan) => isPlain(bucket) && test(bucket);

export const actions: Readonly<Record<string, Kind>> = {
  put: { act: put, fits: isPlain, cards: 5 },
  'slow put': { act: putSlowly, fits: isPlain, isCostly: true },
  'damaged put': { act: putDamaged, fits: isPlain },
  'multipart upload': { act: putInParts, fits: isPlain },
  'upload of two parts': { act: putInTwoParts, fits: isPlain, isCostly: true },
  'slow upload': { act: uploadSlowly, fits: isPlain },
  copy: { act: copy, fits: isPlain, cards: 2 },
  'copy into a part': { act: copyPart, fits: isPlain },
  get: { act: get, fits: () => true, cards: 3 },
  'read of a range': { act: getRange, fits: isPlain, cards: 2 },
  'change with a false condition': { act: failCondition, fits: isPlain },
  delete: { act: remove, fits: isPlain, cards: 2 },
  'batch of deletes': { act: removeInBatch, fits: isPlain },
  'put of deleted content': { act: putAgain, fits: isPlain },
  list: { act: list, fits: isPlain, cards: 2 },
  'listing of folders': { act: listFolders, fits: isPlain },
  overwrite: { act: overwrite, fits: isPlain, cards: 3, competes: true },
  'race of overwrites': { act: withRival(overwrite), fits: isPlain, competes: true },
  conflict: { act: conflict, fits: plainWith(({ mode }) => mode === 'multi-primary'), cards: 4 },
  'change of tags': { act: changeTags, fits: isPlain, competes: true },
  'delete of a version': { act: deleteVersion, fits: plainWith(({ versioning }) => versioning === 'enabled') },
  'locked version': { act: lockVersion, fits: plainWith(({ versioning }) => versioning === 'object lock') },
  'public object': { act: publish, fits: isPlain },
  'encrypted object': { act: encrypt, fits: isPlain },
  'wait for other sites': { act: waitForSites, fits: plainWith(({ mode }) => mode !== 'local') },
  'conditional write': { act: withRival(compareAndSet), fits: isPlain, cards: 3, competes: true },
  lock: { act: withRival(lock), fits: isPlain, cards: 2, competes: true },
  'Hub commit': { act: withRival(commit), fits: isHub },
  'Hub delete': { act: deleteAndPrune, fits: isHub },
  'read at the mirror': { act: readAtMirror, fits: ({ isMirrored = false }) => isMirrored, cards: 2 },
  'read at the edge': { act: readAtEdge, fits: isPublished, cards: 3 },
  'write at the edge': { act: writeAtEdge, fits: isPublished },
  revocation: { act: revoke, fits: isPublished },
  attack: { act: attack, fits: () => true, cards: 2 },
};

/** Resolves after `signal` has aborted and all requests have ended. */
export async function runClients(world: World, random: Random, signal: AbortSignal): Promise<void> {
  const running = new Map<Promise<unknown>, Session>();
  const pauseMs = meanPauseMs[world.plan.longMinutes === undefined ? world.plan.traffic : 'long'];
  while (!signal.aborted) {
    await sleep(random.integer(2 * pauseMs));
    const { name, kind, session } = dealAction(world, random);
    const isEnough = (world.timeline.counts[`request: ${name}`]?.effective ?? 0) >= costlyActions[world.plan.traffic];
    if (kind.isCostly && isEnough) continue;
    const { host, site } = session.endpoint;
    const waiting = [...running.values()].filter(({ endpoint }) => endpoint.host === host).length;
    if (waiting >= maxActionsPerHost || world.history.isIndependent(session.bucket.name, site)) continue;
    const action: Promise<unknown> = kind
      .act(session, seededRandom(random.integer(2 ** 31)))
      .then((isDone) => world.timeline.count(`request: ${name}`, isDone))
      .catch((error: Error) => world.timeline.report('test', `A client has failed: ${error.stack}`))
      .finally(() => running.delete(action));
    running.set(action, session);
  }
  await Promise.all(running.keys());
}

/** The actions run round-robin, and each goes to one copy of a bucket after the other. */
function dealAction(world: World, random: Random) {
  const { deployment, tenants, history } = world;
  const { buckets } = deployment.plan;
  const deck = Object.entries(actions)
    .filter(([, { fits }]) => buckets.some(fits))
    .flatMap(([name, kind]) => Array.from({ length: kind.cards ?? 1 }, () => ({ name, kind })));
  const { name, kind } = history.decks.deal(random, 'actions', deck);
  const copies = buckets.filter(kind.fits).flatMap((bucket) => bucket.sites.map((site) => ({ bucket, site })));
  const { bucket, site } = history.decks.deal(random, `places of ${name}`, copies);
  const tenant = kind.competes ? (tenants[0] as Tenant) : pick(random, tenants);
  return { name, kind, session: new Session(world, tenant, bucket, chooseEndpoint(deployment.site(site), random)) };
}
