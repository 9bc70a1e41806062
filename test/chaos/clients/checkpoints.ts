/**
 * A tenant who saves small checkpoints under a rule, through any site. The store deletes them by itself, so their files
 * are not among the objects of the history, and checks/checkpoints.ts looks after them.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { pick, type Random } from '../../../src/base/random.ts';
import type { CommitResult } from '../../../src/contracts/checkpoints/contract.ts';
import type { SavedCheckpoint, StoredObject } from '../checks/history.ts';
import { checkpointRule } from '../deployment/tenants.ts';
import { now } from '../timeline.ts';
import type { World } from '../world.ts';
import { chooseEndpoint, type Tenant } from './endpoints.ts';
import { endWrite } from './objects.ts';
import { contentOf, Session } from './session.ts';

/** The steps soon get a second digit. All their files fit into one page of a listing, even if none is deleted. */
const steps = { first: 7, last: 240 };
const shardBytes = [200, 20_000, 140_000];
const meanPauseMs = 1_500;

/** Resolves after the last step, or after `signal` has aborted and all requests have ended. */
export async function saveCheckpoints(world: World, random: Random, signal: AbortSignal): Promise<void> {
  const { deployment, history, timeline, tenants } = world;
  const bucket = deployment.plan.buckets.find(({ name }) => name === deployment.plan.checkpointBucket);
  if (bucket === undefined) return;
  for (let step = steps.first; step <= steps.last && !signal.aborted; step++) {
    const endpoint = chooseEndpoint(deployment.site(pick(random, bucket.sites)), random);
    const session = new Session(world, tenants[0] as Tenant, bucket, endpoint);
    if (!history.isIndependent(bucket.name, endpoint.site))
      timeline.count('request: save a checkpoint', await save(session, step));
    await sleep(random.integer(2 * meanPauseMs), undefined, { signal }).catch(() => undefined);
  }
}

/** Like a real trainer, this one commits only after all shards were acknowledged. */
async function save(session: Session, step: number): Promise<boolean> {
  const { world, tenant, bucket, endpoint } = session;
  const begin = (key: string, bytes: number): StoredObject => {
    const write = { calledMs: now(), returnedMs: Infinity };
    return { tenant: tenant.name, bucket: bucket.name, site: endpoint.site, key, label: key, bytes, write };
  };
  const put = async (file: StoredObject) =>
    endWrite(file, await session.s3('PUT', file.key, { body: contentOf(file) }));
  const folder = `${checkpointRule.run}step-${step}/`;
  const shards = shardBytes.map((bytes, rank) => begin(`${folder}shard-${rank}`, bytes));
  const checkpoint: SavedCheckpoint = { step, shards };
  world.history.checkpoints.push(checkpoint);
  if (!(await Promise.all(shards.map(put))).every(Boolean)) return false;
  // The trainer crashes before two commits in a row. A rule must neither count these saves nor delete them.
  if (step % 8 >= 6) return false;
  const commit = begin(`${checkpointRule.run}.copyset/commits/`, 0);
  checkpoint.commit = commit;
  // A failover may have lost a shard, and the store would commit the others if it were not told what to expect.
  const expected = `files=${shards.length}&bytes=${shards.reduce((sum, shard) => sum + contentOf(shard).length, 0)}`;
  const { status, body } = await session.s3('POST', `?copyset-commit&prefix=${folder}&step=${step}&${expected}`);
  if (status === 400) checkpoint.commit = undefined;
  if (status !== 200) return false;
  const { key } = JSON.parse(body.toString()) as CommitResult;
  checkpoint.commit = { ...commit, key, write: { ...commit.write, returnedMs: now() } };
  return true;
}
