import { describe, expect, test } from 'vitest';
import { present } from '../../base/assert.ts';
import { type ErrorCode, isCopysetError } from '../../base/errors.ts';
import { seededRandom } from '../../base/random.ts';
import type { BucketId } from '../../contracts/storage/ids.ts';
import { MemoryKv } from '../kv/memory/memory-kv.ts';
import { addBucket, findBucket } from './buckets.ts';
import { putEvent } from './events.ts';
import { adding, type Cause, planRewrite, planVersions, type RecordChange, removing } from './plan-versions.ts';
import { quotaUsage, setQuota } from './quotas.ts';
import { allEvents } from './records/event.ts';
import { tombstonesIn, type VersionRecord, versionCodec, versionKey } from './records/version.ts';
import { continueStamps, Stamps } from './stamps.ts';
import { type KeyRange, readRecord } from './stored.ts';
import { changeUsedKeys, readUsedKeys } from './used-keys.ts';
import { deleteMarker } from './versions.ts';

const id = '00000000000000aa' as BucketId;
const clock = { wallMs: () => 1000 };
const name = { stamp: 5_000_000, site: 1 };
const version = { ...deleteMarker('key'), ...name, isDeleteMarker: false, isNull: false, modifiedAtMs: 0, bytes: 6000 };

/** Opens a replicated bucket with a webhook and a quota of 10,000 bytes, whose changes have this cause. */
async function open(cause: Cause) {
  const kv = new MemoryKv({ random: seededRandom(1) });
  const stamps = new Stamps(clock);
  const rule = { copies: 3, writeQuorum: 2, blockBytes: 1024, md5Etags: false };
  const sites = { self: 'a', selfNumber: 1, home: 'a', replicas: ['b'], epoch: 1, changeCount: 1, lineage: id };
  const notifications = [{ id: 'all', webhook: 'hook', arn: 'arn', events: ['s3:ObjectCreated:*'] }];
  await addBucket(kv, { id, name: 'models', createdAtMs: 0, ...rule, sites, notifications });
  await setQuota(kv, 'models', 10_000, { clock });
  const { record: bucket } = await findBucket(kv, 'models');
  const commit = async (change: RecordChange) => {
    const plan = await planVersions(kv, bucket, { cause, changes: [change], stamps, event: putEvent(undefined) }, {});
    return (await kv.commit(plan)).committed;
  };
  const add = async (fields: Partial<VersionRecord> = {}) => {
    const record = { ...version, ...fields };
    await commit(adding(record));
    return present(await readRecord(kv, versionCodec, versionKey(id, record)), 'the version');
  };
  const addAndRemove = async (fields: Partial<VersionRecord> = {}) => commit(removing(await add(fields)));
  const has = async (range: KeyRange) => (await kv.range({ ...range, limit: 1 })).entries.length > 0;
  const isStampReserved = async () => (await continueStamps(kv, clock)).next().stamp > version.stamp;
  return { kv, bucket, commit, add, addAndRemove, has, isStampReserved };
}

async function rejectsWith(code: ErrorCode, work: Promise<unknown>): Promise<boolean> {
  try {
    await work;
    return false;
  } catch (error) {
    if (isCopysetError(error, code)) return true;
    throw error;
  }
}

/** Each probe tells whether a cause has one effect. */
const probes = {
  obeysHold: ({ addAndRemove }) => rejectsWith('object.locked', addAndRemove({ lock: { hasLegalHold: true } })),
  obeysCompliance: ({ addAndRemove }) =>
    rejectsWith('object.locked', addAndRemove({ lock: { retention: { mode: 'COMPLIANCE', untilMs: 2000 } } })),
  obeysQuota: ({ add }) => rejectsWith('request.too_large', add({ bytes: 10_001 })),
  leavesTombstone: ({ addAndRemove, has }) => addAndRemove().then(() => has(tombstonesIn(id))),
  leavesEvent: ({ add, has }) => add().then(() => has(allEvents)),
  recordsKey: async ({ kv, add }) => {
    await add({ encryption: { kind: 'sse-s3', masterKeyId: 'old', wrappedKey: Uint8Array.of(1) } });
    return (await readUsedKeys(kv)).includes('old');
  },
  reservesAnyStamp: ({ addAndRemove, isStampReserved }) => addAndRemove({ site: 2 }).then(isStampReserved),
  refusesTakenId: async ({ add, commit }) => !(await commit(adding((await add({ bytes: 1 })).record))),
  obeysTombstone: async ({ addAndRemove, commit }) => (await addAndRemove()) && !(await commit(adding(version))),
} satisfies Record<string, (subject: Awaited<ReturnType<typeof open>>) => Promise<boolean>>;

const locks = ['obeysHold', 'obeysCompliance'] as const;
const effects: Record<Cause, readonly (keyof typeof probes)[]> = {
  request: [...locks, 'obeysQuota', 'leavesTombstone', 'leavesEvent', 'reservesAnyStamp'],
  writeBack: [...locks, 'obeysQuota', 'leavesTombstone', 'leavesEvent', 'recordsKey', 'reservesAnyStamp'],
  restore: [...locks, 'recordsKey', 'refusesTakenId'],
  replication: ['obeysCompliance', 'leavesTombstone', 'recordsKey', 'refusesTakenId', 'obeysTombstone'],
  rejoin: ['recordsKey', 'refusesTakenId'],
  discard: [...locks, 'refusesTakenId'],
  forkRemoval: [...locks, 'leavesTombstone', 'reservesAnyStamp'],
};

describe.each(Object.keys(effects) as Cause[])('the cause %s', (cause) => {
  test('has exactly its effects', async () => {
    const found: string[] = [];
    for (const [effect, probe] of Object.entries(probes)) if (await probe(await open(cause))) found.push(effect);
    expect(found).toEqual(effects[cause]);
  });

  test("counts usage, and reserves the site's own stamp of a removed version", async () => {
    const { kv, bucket, add, commit, isStampReserved } = await open(cause);
    const stored = await add();
    expect(await quotaUsage(kv, bucket)).toEqual({ bytes: 6000, objects: 1 });
    await commit(removing(stored));
    expect(await kv.get(stored.key)).toBeUndefined();
    expect(await quotaUsage(kv, bucket)).toEqual({ bytes: 0, objects: 0 });
    expect(await isStampReserved()).toBe(true);
  });
});

test('a record that has changed since it was read is neither removed nor rewritten', async () => {
  const { kv, add, commit } = await open('request');
  const stored = await add();
  expect(await kv.commit(planRewrite(stored, { classId: 2 }))).toMatchObject({ committed: true });
  expect(await kv.commit(planRewrite(stored, { classId: 3 }))).toMatchObject({ committed: false });
  expect(await commit(removing(stored))).toBe(false);
});

test('a plan that has recorded a master key fails once a rewrap has begun to retire that key', async () => {
  const { kv, bucket, commit } = await open('rejoin');
  const change = adding({
    ...version,
    encryption: { kind: 'sse-s3', masterKeyId: 'old', wrappedKey: Uint8Array.of(1) },
  });
  const plan = () => planVersions(kv, bucket, { cause: 'rejoin', changes: [change], stamps: new Stamps(clock) }, {});
  // The first plan records the key, and the second one finds it recorded.
  const plans = [await plan(), await plan()];
  await changeUsedKeys(kv, (record) => ({ ...record, masterKeyIds: [], retiringIds: ['old'] }), {});
  for (const each of plans) expect(await kv.commit(each)).toMatchObject({ committed: false });
  expect(await commit(change)).toBe(true);
});
