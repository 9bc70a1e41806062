/** Bits flip in the files of real members of etcd. */

import { describe, expect, onTestFinished, test } from 'vitest';
import { dropEtcdCaches, flipBitInEtcd } from '../../../../test/support/etcd-damage.ts';
import { requireLogin, startEtcd } from '../../../../tools/engines/etcd.ts';
import { type EtcdMember, startEtcdCluster, whyNoEtcdCluster } from '../../../../tools/engines/etcd-cluster.ts';
import { fromUtf8, utf8 } from '../../../base/bytes.ts';
import { seededRandom } from '../../../base/random.ts';
import { put } from '../conformance/support.conformance.ts';
import { type EtcdKv, type EtcdKvOptions, openEtcdKv } from './etcd-kv.ts';
import { metricIn } from './metrics.ts';

const missing = whyNoEtcdCluster();
if (missing !== undefined) test.skip(`damage in etcd: skipped: ${missing}`);

const waiting = { timeout: 30_000 };
const [key, value] = ['the key', 'the value'];
const asWritten = { kind: 'value', ...put(key, value) } as const;
const damaged = { code: 'catalog.damaged' };

/** The client's URL names only this member, so it begins there. */
async function open({ endpoint }: Pick<EtcdMember, 'endpoint'>, options: Partial<EtcdKvOptions> = {}): Promise<EtcdKv> {
  const kv = await openEtcdKv({ endpoints: [endpoint], prefix: utf8('store/'), ...options });
  onTestFinished(() => kv.close());
  return kv;
}

/** Writes two records, and returns their revision. */
async function fill(kv: EtcdKv): Promise<number> {
  await kv.commit({ put: [put(key, value), put('other', 'second value')] });
  return (await kv.status()).revision;
}

async function flip({ folder, endpoint }: Pick<EtcdMember, 'folder' | 'endpoint'>, bytes: string): Promise<void> {
  await flipBitInEtcd(folder, bytes);
  await dropEtcdCaches(folder, endpoint);
}

async function start() {
  const cluster = await startEtcdCluster();
  onTestFinished(async () => await cluster[Symbol.asyncDispose]());
  const [first, second, third] = cluster.members;
  const kv = await open(first);
  return { first, second, third, kv, since: await fill(kv) };
}

const read = async (kv: EtcdKv, name = key) => fromUtf8((await kv.get(utf8(name)))?.value ?? utf8('not found'));
const verdict = async (kv: EtcdKv) => (await kv.verify()).members.map(({ state }) => state).join(' ');
const confirmNewPass = async (kv: EtcdKv) => kv.confirmReads((await kv.status()).revision);

async function marks(kv: EtcdKv): Promise<string> {
  await kv.damagedMembers();
  return (await kv.members()).members.map(({ damage = 'good' }) => damage).join(' ');
}

/** Returns the first result of a call that fails while etcd elects a leader. */
async function firstResult<T>(call: () => Promise<T>): Promise<T | undefined> {
  const results: T[] = [];
  await expect.poll(async () => results.push(await call()), waiting).toBe(1);
  return results[0];
}

describe.skipIf(missing !== undefined)('three members', { timeout: 120_000 }, () => {
  test('a damaged record is read elsewhere, and its member is not used until it agrees again', async () => {
    const { first, kv, since } = await start();
    const bystander = await open(first);
    await flip(first, value);
    expect(await read(kv)).toBe(value);
    expect((await bystander.range({ from: utf8('z'), limit: 1 })).doubtedTo).toBeGreaterThan(since);
    for (const client of [bystander, await open(first)])
      expect(await client.commit({ expect: [asWritten] })).toMatchObject({ committed: true });
    await expect(bystander.changes(since, 1)).rejects.toMatchObject({ code: 'kv.compacted' });
    await expect.poll(() => marks(bystander), waiting).toBe('outvoted good good');
    await confirmNewPass(kv);

    await flip(first, 'uhe value');
    expect(await verdict(kv)).toBe('agrees agrees agrees');
    expect(await marks(bystander)).toBe('good good good');
    await expect(kv.confirmReads(since)).rejects.toMatchObject(damaged);
  });

  test.each([1, 5])('%i commits that only a damaged member refuses have an unknown outcome', async (count) => {
    const { first, second, kv } = await start();
    await flip(first, value);
    const commits = Array.from({ length: count }, (_, at) => ({ expect: [asWritten], put: [put(`new ${at}`, '1')] }));
    for (const result of await Promise.allSettled(commits.map((commit) => kv.commit(commit))))
      expect(result).toMatchObject({ reason: { code: 'kv.unknown_outcome' } });
    expect(await read(kv, 'new 0')).toBe('1');
    // Now all records of the member verify, but its revision lags for ever.
    await flip(first, 'uhe value');
    expect(await verdict(await open(second))).toBe('outvoted agrees agrees');
  });

  test.each(['changes', 'verify'] as const)('damage in the history is found by %s', async (finder) => {
    const { first, kv } = await start();
    await kv.commit({ put: [put(key, 'newer')] });
    await flip(first, value);
    if (finder === 'verify') await kv.verify();
    else await expect(kv.changes(0, 10)).rejects.toMatchObject({ code: 'kv.compacted' });
    await expect.poll(() => marks(kv), waiting).toBe('outvoted good good');
  });

  test('a member that has lost a record in a restart is not used', async () => {
    const { first, second, third } = await start();
    await flip(first, `store/d${key}`);
    await Promise.all([first, second, third].map((member) => member.kill()));
    await Promise.all([first, second, third].map((member) => member.start()));
    const kv = await open(first);
    expect(await read(kv)).toBe(value);
    expect(await marks(kv)).toBe('outvoted good good');
  });

  test('a member that is down stops purges only if it served the reads, or if the others differ', async () => {
    const { first, second, third, kv } = await start();
    const voters = [third.endpoint];
    const moving = await open(third, { managed: { cluster: (await kv.status()).incarnation, voters: () => voters } });
    const { revision } = await moving.status();
    await third.kill();
    voters.push(first.endpoint);
    await firstResult(() => confirmNewPass(moving));
    await expect(moving.confirmReads(revision)).rejects.toThrow('db3');

    await flip(second, value);
    await expect(confirmNewPass(kv)).rejects.toMatchObject(damaged);
    expect(await verdict(kv)).toBe('disputed disputed absent');
    expect(await marks(kv)).toBe('good suspected good');
    await third.start();
    await expect.poll(() => marks(kv), waiting).toBe('good outvoted good');
    await confirmNewPass(kv);
  });

  test('while one member is down, what the other two differ in is neither read nor expected', async () => {
    const { first, second, third, kv } = await start();
    await third.kill();
    // The key leaves the store's prefix, so no checksum shows which member is wrong.
    await flipBitInEtcd(first.folder, `store/d${key}`);
    await first.start();
    await expect.poll(() => verdict(kv), waiting).toBe('disputed disputed absent');
    const create = { expect: [{ kind: 'absent', key: utf8(key) }], put: [put(key, 'newer')] } as const;
    for (const client of [kv, await open(second)]) {
      await expect.soft(read(client)).rejects.toMatchObject(damaged);
      await expect.soft(client.range({ from: utf8('a'), limit: 10 })).rejects.toMatchObject(damaged);
      await expect.soft(client.commit(create)).rejects.toMatchObject(damaged);
      const update = { expect: [{ kind: 'value', ...put('other', 'second value') }], put: [put('new', '1')] } as const;
      expect(await client.commit(update)).toMatchObject({ committed: true });
      expect(await read(client, 'new')).toBe('1');
    }
    await third.start();
    await expect.poll(() => read(kv), waiting).toBe(value);
  });

  test('a majority with the same damage outvotes nobody, and damage on all fails only that record', async () => {
    const { first, second, third, kv } = await start();
    for (const member of [first, second]) await flip(member, value);
    expect(await read(kv)).toBe(value);
    expect(await verdict(kv)).toBe('disputed disputed disputed');
    expect(await marks(kv)).toBe('suspected suspected good');

    await flip(third, value);
    const results = await Promise.allSettled([read(kv), read(kv, 'other')]);
    expect(results).toMatchObject([{ reason: damaged }, { value: 'second value' }]);
    expect(await kv.commit({ put: [put('new', '1')] })).toMatchObject({ committed: true });
    await expect(confirmNewPass(kv)).rejects.toMatchObject(damaged);
  });

  test('a user who may not ask for hashes compares the records', async () => {
    const { first, second } = await start();
    const user = { name: 'copyset', password: 'secret' };
    await flip(second, `store/d${key}`);
    await second.start();
    await requireLogin(first, [user], 'store');
    expect(await verdict(await open(first, { user }))).toBe('agrees outvoted agrees');
  });

  test('large files are compared without hashes, which clears no outvoted member', async () => {
    const { first, second, kv } = await start();
    const body = JSON.stringify({ key: btoa('filler'), value: btoa('x'.repeat(2 ** 20)) });
    for (let at = 0; at < 140; at++) await fetch(`http://${first.endpoint}/v3/kv/put`, { method: 'POST', body });
    const hashes = async () => {
      const metrics = await (await fetch(`http://${first.endpoint}/metrics`)).text();
      return Number(metricIn(metrics, 'etcd_mvcc_hash_rev_duration_seconds_count'));
    };
    const before = await hashes();
    await flip(second, value);
    expect(await verdict(kv)).toBe('agrees outvoted agrees');
    await flip(second, 'uhe value');
    expect(await verdict(kv)).toBe('agrees outvoted agrees');
    expect(await marks(kv)).toBe('good outvoted good');
    expect((await hashes()) - before).toBe(0);
  });

  test('a verification that needs all members ends when one is gone', async () => {
    const { third, kv } = await start();
    await Promise.all(Array.from({ length: 3_500 }, (_, at) => kv.commit({ put: [put(`key ${at}`, '1')] })));
    const verifying = kv.verify({ needsAllMembers: true, onProgress: () => void third.kill() });
    await expect(verifying).rejects.toThrow("only 2 of etcd's 3 members");
  });

  test('healthy members agree during commits and compactions', async () => {
    const { kv } = await start();
    await Promise.all(Array.from({ length: 2_500 }, (_, at) => kv.commit({ put: [put(`key ${at}`, '1')] })));
    const churn = async () => {
      for (let at = 0; at < 5; at++) await kv.commit({ put: [put('other', `${at}`)] });
      await kv.trim((await kv.status()).revision);
    };
    for (let round = 0; round < 10; round++) {
      const [verification] = await Promise.all([kv.verify(), churn()]);
      expect(verification).toMatchObject({ records: 2_502, problems: [] });
      expect(await marks(kv)).toBe('good good good');
    }
  });
});

describe.skipIf(missing !== undefined)('one member', { timeout: 120_000 }, () => {
  type Alone = Awaited<ReturnType<typeof startAlone>>;

  async function startAlone() {
    const etcd = await startEtcd();
    onTestFinished(() => etcd.stop());
    const kv = await open(etcd);
    return { etcd, kv, since: await fill(kv) };
  }

  test('only the damaged record fails, and it is still reported after its key has moved', async () => {
    const { etcd, kv, since } = await startAlone();
    await flip(etcd, `d${key}`);
    const commits = [{ expect: [{ kind: 'absent', key: utf8(key) }] }, { put: [put('new', '1')] }] as const;
    const results = await Promise.allSettled([read(kv), read(kv, 'other'), ...commits.map((each) => kv.commit(each))]);
    expect(results).toMatchObject([
      { reason: damaged },
      { value: 'second value' },
      { reason: damaged },
      { value: { committed: true } },
    ]);
    expect(await marks(kv)).toBe('good');
    await etcd.restart();
    expect(await firstResult(() => kv.verify())).toMatchObject({ problems: [expect.stringContaining('checksum')] });
    await expect(kv.confirmReads(since)).rejects.toMatchObject(damaged);
  });

  test.each([
    ['a put that is left out', { put: [put('victim', '1')] }, 'store/dvictim'],
    ['a delete that is left out', { delete: [utf8(key)] }, `store/d${key}`],
    ['a delete of another key', { delete: [utf8(key)] }, key],
  ])('the change log notices %s, among writes that did not happen', async (_, commit, bytes) => {
    const { etcd, kv, since } = await startAlone();
    const failing = { expect: [{ kind: 'absent', key: utf8('other') }], put: [put('never', '1')] } as const;
    await Promise.all([failing, commit, { delete: [utf8('absent')] }].map((each) => kv.commit(each)));
    expect(await kv.changes(since, 10)).toHaveLength(1);
    await flip(etcd, bytes);
    // etcd can serve the intact events from memory for a while.
    const changesAfterWrite = () => fill(kv).then(() => kv.changes(since, 1).catch((error: unknown) => error));
    await expect.poll(changesAfterWrite, { ...waiting, interval: 300 }).toMatchObject(damaged);
  });

  test.each(['entry', 'head'])('a reader that is far behind notices a lost %s', async (lost) => {
    const { etcd, kv, since } = await startAlone();
    const revision = await write(kv, '1', 'victim');
    for (let at = 0; at < 20; at++) await write(kv, 'x'.repeat(400_000), 'large');
    const head = Buffer.concat([utf8('store/c'), Buffer.of(0x10, since, 0x18, revision)]);
    await flipBitInEtcd(etcd.folder, lost === 'head' ? head : 'store/dvictim');
    await etcd.restart();
    await firstResult(() => kv.status());
    await expect(kv.changes(since, 1)).rejects.toMatchObject(damaged);
  });

  test('an old value that a damaged key has revived can be dropped without loss', async () => {
    const { etcd, kv } = await startAlone();
    await flip(etcd, key);
    const searchAfterWrite = () => kv.commit({ put: [put('other', '1')] }).then(() => kv.damagedRecords());
    await expect.poll(() => searchAfterWrite().catch(String), waiting).toContain('Restart etcd');
    await kv.commit({ put: [put(key, 'newer')] });
    await etcd.restart();
    const found = (await firstResult(() => kv.damagedRecords())) ?? [];
    expect(found).toMatchObject([{ losses: [], repairs: [] }]);
    await kv.dropRecords(found);
    await confirmNewPass(kv);
    expect(await read(kv)).toBe('newer');
  });

  /**
   * Flips a bit in one revision of `logs-0`. In the file, the key is followed by its two revisions, each with a tag.
   */
  async function findAfterFlip({ etcd, kv }: Alone, [created, written]: [number, number], at = 'logs-'.length) {
    await flipBitInEtcd(etcd.folder, Buffer.concat([utf8('logs-0'), Buffer.of(0x10, created, 0x18, written)]), at);
    await etcd.restart();
    return (await firstResult(() => kv.damagedRecords())) ?? [];
  }

  async function write(kv: EtcdKv, text: string, ...names: string[]): Promise<number> {
    await kv.commit({ put: names.map((name) => put(name, text)) });
    return (await kv.status()).revision;
  }

  test.each(['old', 'new'] as const)('both keys are kept if the %s value of one moves to the other', async (moved) => {
    const alone = await startAlone();
    const { kv } = alone;
    await write(kv, 'hidden', 'logs-1');
    const revisions = { old: await write(kv, 'old', 'logs-0'), new: await write(kv, 'new', 'logs-0') };
    const found = await findAfterFlip(alone, [revisions.old, revisions[moved]]);
    await kv.dropRecords(found);
    expect([await read(kv, 'logs-0'), await read(kv, 'logs-1')]).toEqual(['new', 'hidden']);
    expect(found).toMatchObject([{ losses: [] }]);
    await confirmNewPass(kv);
  });

  test('a moved value is not put back over a later write', async () => {
    const alone = await startAlone();
    const { kv } = alone;
    const found = await findAfterFlip(alone, [await write(kv, 'old', 'logs-0'), await write(kv, 'new', 'logs-0')]);
    await write(kv, 'later', 'logs-0');
    await expect(kv.dropRecords(found)).rejects.toThrow('changed meanwhile');
  });

  test.each(['compacted', 'ambiguous'])('both keys count as lost if the history is %s', async (history) => {
    const alone = await startAlone();
    const { kv } = alone;
    const revision = await write(kv, 'old', ...(history === 'ambiguous' ? ['logs-1'] : []), 'logs-0');
    if (history === 'compacted') await kv.trim(await fill(kv));
    const [found] = await findAfterFlip(alone, [revision, revision]);
    const losses = found?.losses.map((loss) => `${loss.key && fromUtf8(loss.key)} ${loss.cause}`);
    expect(losses).toEqual(['logs-0 maybe-deleted', 'logs-1 maybe-hidden']);
  });

  test('an intact value with an impossible revision is put back', async () => {
    const alone = await startAlone();
    const { kv } = alone;
    // The flip lowers an odd revision to before the key's creation.
    if ((await fill(kv)) % 2 === 1) await fill(kv);
    const revision = await write(kv, 'intact', 'logs-0');
    const found = await findAfterFlip(alone, [revision, revision], 'logs-0'.length + 3);
    await kv.dropRecords(found);
    expect(await read(kv, 'logs-0')).toBe('intact');
    expect(found).toMatchObject([{ losses: [] }]);
  });

  test('the largest commit and the largest group fit into a request with their placeholders', async () => {
    const kv = await open((await startAlone()).etcd, { prefix: utf8('p'.repeat(128)) });
    // Random keys cannot be compressed in the head key's list.
    const random = seededRandom(1);
    const keys = (count: number, bytes: number) => Array.from({ length: count }, () => random.bytes(bytes));
    const { maxOpsPerCommit, maxKeyBytes, maxCommitBytes } = kv.limits;
    const filler = new Uint8Array(Math.floor((maxCommitBytes - 2 * maxOpsPerCommit * maxKeyBytes) / 3));
    const largest = {
      put: keys(3, maxKeyBytes).map((each) => ({ key: each, value: filler })),
      delete: keys(maxOpsPerCommit - 3, maxKeyBytes),
    };
    expect(await kv.commit(largest)).toMatchObject({ committed: true });
    const group = Array.from({ length: 64 }, () => kv.commit({ delete: keys(60, 136) }));
    for (const result of await Promise.all(group)) expect(result).toMatchObject({ committed: true });
  });

  test("damage in the history or in the driver's own keys starts a new change log", async () => {
    const { etcd, kv } = await startAlone();
    await kv.commit({ put: [put(key, 'newer')] });
    await flip(etcd, value);
    await expect(kv.changes(0, 10)).rejects.toMatchObject(damaged);
    await expect(kv.changes(0, 10)).rejects.toMatchObject({ code: 'kv.compacted' });
    const revision = await fill(kv);
    await kv.trim(revision);
    await flip(etcd, 'store/t');
    expect((await kv.status()).trimmedTo).toBeGreaterThan(revision);
    await confirmNewPass(kv);
  });
});
