import { expect, test } from 'vitest';
import { silentLog } from '../../../../base/observe/log.ts';
import { seededRandom } from '../../../../base/random.ts';
import type { BucketId } from '../../../../contracts/storage/ids.ts';
import { logCursorKey } from '../../../../store/catalog/positions.ts';
import { logBatchKey, logCursorCodec, logHeadCodec } from '../../../../store/catalog/records/bucket-log.ts';
import { tombstonePut } from '../../../../store/catalog/records/version.ts';
import { readRecord } from '../../../../store/catalog/stored.ts';
import { type Kv, withCommit } from '../../../../store/kv/kv.ts';
import { MemoryKv } from '../../../../store/kv/memory/memory-kv.ts';
import { LogWriter } from './log-writer.ts';
import { judgePosition, readBatches } from './read-log.ts';

function start() {
  const random = seededRandom(1);
  const kv = new MemoryKv({ random });
  const newWriter = (wallMs = () => 0, view: Kv = kv) =>
    new LogWriter({ kv: view, random, log: silentLog, wallMs, signal: new AbortController().signal });
  const remove = (bucket: BucketId, stamps: readonly number[], key = 'key') =>
    stamps.map((stamp) => tombstonePut(bucket, { key, stamp, site: 1 }, 0));
  /** Returns the stamps of all removals in the bucket's log. */
  const logged = async (bucket: BucketId) => {
    const head = (await newWriter().open(bucket)).head.record;
    const batches = (await readBatches({ kv, bucket, head }, head.start, {})) ?? [];
    return batches.flatMap(({ changes }) => changes.map(({ removed }) => removed?.stamp));
  };
  return { kv, newWriter, remove, logged };
}

function bucketId(number: number): BucketId {
  return number.toString(16).padStart(16, '0') as BucketId;
}

test('a revision that does not fit into one commit is logged exactly once, by competing writers', async () => {
  const { kv, newWriter, remove, logged } = start();
  const buckets = Array.from({ length: 50 }, (_, at) => bucketId(at));
  for (const bucket of buckets) await newWriter().open(bucket);
  await kv.commit({ put: buckets.flatMap((bucket) => remove(bucket, [2, 1])) });
  await kv.commit({ put: buckets.flatMap((bucket) => remove(bucket, [3])) });
  await Promise.all([newWriter().catchUp(), newWriter().catchUp()]);
  for (const bucket of buckets) expect(await logged(bucket)).toEqual([2, 1, 3]);
});

test('a backlog that is spread over many buckets is read once, and takes one batch for each', async () => {
  const { kv, newWriter, remove, logged } = start();
  const buckets = Array.from({ length: 48 }, (_, at) => bucketId(at));
  for (const bucket of buckets) await newWriter().open(bucket);
  const stamps = [1, 2, 3, 4, 5];
  for (const stamp of stamps) await kv.commit({ put: buckets.flatMap((bucket) => remove(bucket, [stamp])) });
  const work = { pages: 0, commits: 0 };
  const counting = withCommit(kv, (commit) => kv.commit(commit).finally(() => work.commits++));
  const changes: Kv['changes'] = (after, limit) => kv.changes(after, limit).finally(() => work.pages++);
  await newWriter(undefined, { ...counting, changes }).catchUp();
  expect(work).toEqual({ pages: 1, commits: 2 });
  for (const bucket of buckets) expect(await logged(bucket)).toEqual(stamps);
});

test.each([1, 2, 3, 100])('writers that crash after %i commits log each change once, in order', async (commits) => {
  const { kv, newWriter, remove, logged } = start();
  const buckets = Array.from({ length: 30 }, (_, at) => bucketId(at));
  for (const bucket of buckets) await newWriter().open(bucket);
  // The changes of two buckets are too large for one commit.
  const stampsOf = (at: number, round: number) =>
    Array.from({ length: at % 15 === 7 ? 35 : 1 }, (_, older) => 100 * round - older);
  const rounds = [1, 2, 3, 4, 5, 6, 7, 8, 9];
  for (const round of rounds)
    await kv.commit({ put: buckets.flatMap((bucket, at) => remove(bucket, stampsOf(at, round), 'k'.repeat(1_000))) });
  for (let crashes = 0; crashes < 6; crashes++) {
    let left = commits;
    const crashing = withCommit(kv, (commit) => (left-- > 0 ? kv.commit(commit) : Promise.reject(new Error('crash'))));
    await Promise.allSettled([newWriter(undefined, crashing).catchUp()]);
  }
  for (const [at, bucket] of buckets.entries())
    expect(await logged(bucket)).toEqual(rounds.flatMap((round) => stampsOf(at, round)));
});

test('a writer that is behind does not log what was committed before a log was opened', async () => {
  const { kv, newWriter, remove, logged } = start();
  const ahead = newWriter();
  await ahead.open(bucketId(1));
  await kv.commit({ put: remove(bucketId(2), [1]) });
  await ahead.open(bucketId(2));
  await kv.commit({ put: remove(bucketId(2), [2]) });
  expect(await logged(bucketId(2))).toEqual([2]);
});

test('when the catalog has lost changes that were not logged, no earlier position stays valid', async () => {
  const { kv, newWriter, remove } = start();
  const bucket = bucketId(1);
  const { end } = (await newWriter().open(bucket)).head.record;
  await kv.commit({ put: remove(bucket, [1]) });
  await kv.trim((await kv.status()).revision);
  const head = (await newWriter().open(bucket)).head.record;
  expect(await judgePosition({ kv, bucket, head }, end, {})).toBe('trimmed');
});

test('a position stays valid when the log is trimmed up to it while it is being judged', async () => {
  const { kv, newWriter, remove } = start();
  const bucket = bucketId(1);
  const append = async (stamp: number) => {
    await kv.commit({ put: remove(bucket, [stamp]) });
    return (await newWriter().open(bucket)).head;
  };
  await newWriter().open(bucket);
  const [first, second, { key, record: head }] = [await append(1), await append(2), await append(3)];
  const put = [{ key, value: logHeadCodec.encode({ ...head, start: second.record.end }) }];
  await kv.commit({ put, delete: [first, second].map(({ record }) => logBatchKey(bucket, record.end.sequence)) });
  expect(await judgePosition({ kv, bucket, head }, second.record.end, {})).toBe('valid');
  expect(await judgePosition({ kv, bucket, head }, first.record.end, {})).toBe('trimmed');
});

test.each([
  { grown: 2, woken: 2 },
  { grown: 40, woken: 50 },
])('when another node appends to $grown of 50 logs, the readers of $woken are woken', async ({ grown, woken }) => {
  const { kv, newWriter, remove } = start();
  const buckets = Array.from({ length: 50 }, (_, at) => bucketId(at));
  const writer = newWriter();
  const heard = new Set<BucketId>();
  for (const bucket of buckets) await writer.open(bucket);
  for (const bucket of buckets) writer.listen(bucket, () => heard.add(bucket));
  for (let stamp = 0; stamp < 40; stamp++) {
    await kv.commit({ put: remove(bucketId(stamp % grown), [stamp]) });
    await newWriter().catchUp();
  }
  await writer.catchUp();
  expect([...heard]).toEqual(buckets.slice(0, woken));
});

test.each(['the same', 'another'])('an idle cursor moves on after %s node had its clock years ahead', async (node) => {
  const { kv, newWriter, remove } = start();
  let nowMs = 1e12;
  const ahead = newWriter(() => nowMs);
  await ahead.open(bucketId(1));
  await kv.commit({ put: remove(bucketId(2), [1]) });
  const { revision } = await kv.status();
  const writer = node === 'another' ? newWriter(() => nowMs) : ahead;
  for (nowMs of [0, 60_000]) await writer.catchUp();
  expect((await readRecord(kv, logCursorCodec, logCursorKey))?.record.revision).toBeGreaterThanOrEqual(revision);
});

test('nodes whose clocks disagree do not keep storing an idle cursor', async () => {
  const { kv, newWriter } = start();
  const [right, ahead] = [newWriter(), newWriter(() => 1e12)];
  await right.open(bucketId(1));
  const { revision } = await kv.status();
  for (const writer of [ahead, right, ahead, right]) await writer.catchUp();
  expect(await kv.status()).toMatchObject({ revision });
});
