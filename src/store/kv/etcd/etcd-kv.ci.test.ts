import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { sized } from '../../../../test/support/size.ts';
import { renewedCertificate, testCertificate } from '../../../../test/support/test-certificate.ts';
import { type RunningEtcd, requireLogin, startEtcd, whyNoEtcd } from '../../../../tools/engines/etcd.ts';
import { utf8 } from '../../../base/bytes.ts';
import { systemClock } from '../../../base/clock.ts';
import type { ErrorCode } from '../../../base/errors.ts';
import { kvConformance } from '../kv.conformance.ts';
import type { CommitResult, Kv, Revision } from '../kv.ts';
import { Endpoint, generated } from './endpoint.ts';
import { type EtcdKv, type EtcdKvOptions, openEtcdKv } from './etcd-kv.ts';
import { KV } from './generated/rpc_pb.js';

const missing = whyNoEtcd();
if (missing !== undefined) test.skip(`etcd: skipped: ${missing}`);

describe.skipIf(missing !== undefined)('etcd', () => {
  let etcd: RunningEtcd;
  let stores = 0;
  const prefixes = new Map<Kv, Uint8Array>();
  beforeAll(async () => {
    etcd = await startEtcd();
  });
  afterAll(() => etcd.stop());

  async function open(options: Partial<EtcdKvOptions> = {}): Promise<Kv> {
    const prefix = options.prefix ?? utf8(`store ${++stores}/`);
    const kv = await openEtcdKv({ endpoints: [etcd.endpoint], prefix, ...options });
    prefixes.set(kv, prefix);
    return kv;
  }

  const again = (closed: Kv) => open({ prefix: prefixes.get(closed) as Uint8Array });

  kvConformance('etcd', () => open(), { dense: false, runs: 10, reopen: again });

  test('two stores in one cluster do not see each other', async () => {
    const [left, right] = [await open({ prefix: utf8('a/') }), await open({ prefix: utf8('ab/') })];
    await left.commit({ put: [put('x', '1')] });
    await right.commit({ put: [put('x', '2')] });
    expect((await left.range({ from: utf8(''), limit: 10 })).entries).toHaveLength(1);
    expect(await right.changes(0, 10)).toHaveLength(1);
    expect((await left.status()).revision).toBeLessThan((await right.status()).revision);
    await Promise.all([left.close(), right.close()]);
  });

  test('a trim frees space: it compacts the history of the cluster', async () => {
    const [store, other] = [await open(), await open()];
    await other.commit({ put: [put('a', '1')] });
    const last = revisionOf(await other.commit({ put: [put('a', '2')] }));
    await store.trim(revisionOf(await store.commit({ put: [put('x', '1')] })));
    await refused(other.changes(0, 10), 'kv.compacted');
    expect(await other.changes(last, 10)).toEqual([]);
    await Promise.all([store.close(), other.close()]);
  });

  test('detects compactions by other programs, even of only the next revision', async () => {
    const [store, other] = [await open(), await open()];
    const first = revisionOf(await store.commit({ put: [put('a', '1')] }));
    const gone = revisionOf(await store.commit({ delete: [utf8('a')] }));
    await store.commit({ put: [put('b', '1')] });
    const later = revisionOf(await other.commit({ put: [put('c', '1')] }));
    await compactTo(gone, etcd.endpoint);
    await refused(store.changes(first, 10), 'kv.compacted');
    expect(await store.changes(gone, 10)).toHaveLength(1);
    expect((await store.status()).trimmedTo).toBe(gone);
    await compactTo(later, etcd.endpoint);
    expect((await store.status()).trimmedTo).toBe(later);
    await Promise.all([store.close(), other.close()]);
  });

  test('a page of large changes ends with a complete one', async () => {
    const kv = await open();
    const value = new Uint8Array(400_000).fill(1);
    for (let at = 0; at < 12; at++) {
      await kv.commit({ put: ['a', 'b', 'c'].map((key) => ({ key: utf8(key), value })) });
    }
    for (let page = 0, after = 0; page < 3; page++) {
      const changes = await kv.changes(after, 10);
      expect(changes.map(({ puts }) => puts.length)).toEqual([3, 3, 3, 3]);
      after = changes.at(-1)?.revision ?? 0;
    }
    await kv.close();
  });

  test('with a hung member reads time out and commits have an unknown outcome; both recover', async () => {
    const kv = await open({ callTimeoutMs: 300 });
    await eventually(() => kv.commit({ put: [put('a', '1')] }));
    etcd.signal('SIGSTOP');
    await systemClock.sleep(500); // on a busy machine its threads run on for a while
    await refused(kv.get(utf8('a')), 'timeout');
    await refused(kv.commit({ put: [put('a', '2')] }), 'kv.unknown_outcome');
    await refused(kv.changes(0, 1), 'timeout');
    etcd.signal('SIGCONT');
    await eventually(() => kv.commit({ put: [put('b', '3')] }));
    expect(await eventually(() => kv.get(utf8('b')))).toMatchObject({ value: utf8('3') });
    await kv.close();
  });

  test('switches to the next endpoint if one does not answer', async () => {
    const kv = await open({ endpoints: ['127.0.0.1:1', etcd.endpoint] });
    expect(await kv.commit({ put: [put('a', '1')] })).toMatchObject({ committed: true });
    await kv.close();
    await refused(open({ endpoints: ['127.0.0.1:1'] }), 'kv.unreachable');
    await refused(open({ endpoints: [] }), 'request.invalid');
    await refused(open({ prefix: utf8('') }), 'request.invalid');
  });

  test('commits and reads of one iteration travel together; those that touch the same key do not', async () => {
    const kv = await open();
    const commits = (keys: readonly string[]) => Promise.all(keys.map((key) => kv.commit({ put: [put(key, key)] })));
    const apart = await commits(['a', 'b', 'c']);
    expect(new Set(apart.map(revisionOf)).size).toBe(1);
    const same = await commits(['a', 'a', 'b']);
    expect(new Set(same.map(revisionOf)).size).toBe(2);
    const ifAbsent = (key: string, absent: string) =>
      kv.commit({ expect: [{ kind: 'absent', key: utf8(absent) }], put: [put(key, key)] });
    const [left, right] = await Promise.all([ifAbsent('x', 'y'), ifAbsent('y', 'x')]);
    expect([left.committed, right.committed]).toEqual([true, false]);
    const emptied = { kind: 'empty-range', from: utf8('p'), to: utf8('q') } as const;
    const inEmpty = (key: string) => kv.commit({ expect: [emptied], put: [put(key, key)] });
    expect((await Promise.all(['p1', 'p2'].map(inEmpty))).map(({ committed }) => committed)).toEqual([true, false]);
    const found = await Promise.all(['a', 'none', 'b'].map((key) => kv.get(utf8(key))));
    expect(found.map((entry) => entry?.value)).toEqual([utf8('a'), undefined, utf8('b')]);
    await kv.close();
  });

  test('a restart of etcd loses no data', async () => {
    const kv = await open();
    const { incarnation } = await kv.status();
    const before = revisionOf(await kv.commit({ put: [put('a', '1')] }));
    await etcd.restart();
    await eventually(() => kv.status());
    expect(await kv.status()).toEqual({ revision: before, trimmedTo: 0, incarnation });
    expect(await kv.get(utf8('a'))).toMatchObject({ revision: before });
    await kv.close();
  });
});

const user = { name: 'copyset', password: 'p@ss/word' };
const root = { name: 'root', password: 'root' };
const nameInCertificate = 'localhost';

describe.skipIf(missing !== undefined)('etcd with TLS and logins', () => {
  const tls = { ca: utf8(testCertificate.cert) };
  const [secure, checked]: [string[], string[]] = [[], []];
  let [directory, stores] = ['', 0];
  let etcd: RunningEtcd;
  const prefixes = new Map<Kv, Uint8Array>();

  beforeAll(async () => {
    directory = await mkdtemp(join(tmpdir(), 'copyset-etcd-tls-'));
    const [cert, key] = [join(directory, 'cert.pem'), join(directory, 'key.pem')];
    await writeFile(cert, testCertificate.cert);
    await writeFile(key, testCertificate.key);
    etcd = await startEtcd();
    await requireLogin(etcd, [user, { name: nameInCertificate, password: 'unused' }], 'store');
    secure.push(`--cert-file=${cert}`, `--key-file=${key}`);
    checked.push('--client-cert-auth', `--trusted-ca-file=${cert}`);
    await etcd.restart(...secure);
  });
  afterAll(async () => {
    await etcd.stop();
    await rm(directory, { recursive: true });
  });

  async function open(options: Partial<EtcdKvOptions> = {}): Promise<EtcdKv> {
    const prefix = options.prefix ?? utf8(`store ${++stores}/`);
    const kv = await openEtcdKv({ endpoints: [etcd.endpoint], prefix, tls, user, ...options });
    prefixes.set(kv, prefix);
    return kv;
  }

  const reopen = (closed: Kv) => open({ user: root, prefix: prefixes.get(closed) as Uint8Array });
  kvConformance('etcd with TLS and a login', () => open({ user: root }), {
    dense: false,
    runs: sized({ sample: 1, full: 10 }),
    reopen,
  });

  test('logs in again when etcd has forgotten the login', async () => {
    const kv = await open();
    await kv.commit({ put: [put('a', '1')] });
    await etcd.restart();
    expect(await eventually(() => kv.get(utf8('a')))).toMatchObject({ value: utf8('1') });
    await kv.close();
  });

  test('errors say what is wrong', async () => {
    await refused(open({ user: { ...user, password: 'wrong' } }), 'access.denied');
    await refused(open({ user: undefined }), 'access.denied');
    await refused(open({ prefix: utf8('other') }), 'access.denied');
    await refused(open({ tls: undefined }), 'kv.unreachable');
    const kv = await open();
    await expect(kv.trim(revisionOf(await kv.commit({ put: [put('a', '1')] })))).rejects.toThrow('the role root');
    await kv.close();
  });

  test('the certificate must name the address or the host that is called', async () => {
    const calling = (host: string) => open({ endpoints: [etcd.endpoint.replace('127.0.0.1', host)] });
    await (await calling('localhost')).close();
    // This address also leads to the loopback interface.
    await expect(calling('0.0.0.0')).rejects.toThrow("does not match certificate's altnames");
  });

  test('a client certificate is a login, too', async () => {
    await etcd.restart(...secure, ...checked);
    const { cert, key } = testCertificate;
    const kv = await open({ user: undefined, tls: { ...tls, certificate: utf8(cert), key: utf8(key) } });
    expect(await kv.commit({ put: [put('a', '1')] })).toMatchObject({ committed: true });
    await kv.close();
  });

  test('the client certificate is read again once etcd refuses it', async () => {
    const trusted = join(directory, 'both.pem');
    await writeFile(trusted, testCertificate.cert + renewedCertificate.cert);
    await etcd.restart(...secure, '--client-cert-auth', `--trusted-ca-file=${trusted}`);
    const withPair = ({ cert, key }: typeof testCertificate) => ({ ...tls, certificate: utf8(cert), key: utf8(key) });
    const kv = await open({ tls: { ...withPair(renewedCertificate), reread: async () => withPair(testCertificate) } });
    await etcd.restart(...secure, ...checked);
    expect(await eventually(() => kv.get(utf8('a')))).toBeUndefined();
    expect(await kv.space()).toBeDefined();
    await kv.close();
  });
});

test.skipIf(missing !== undefined)('warns before the quota is reached, and then still accepts deletes', async () => {
  const etcd = await startEtcd(`--quota-backend-bytes=${16 * 2 ** 20}`);
  const kv = await openEtcdKv({ endpoints: [etcd.endpoint], prefix: utf8('full/') });
  const value = new Uint8Array(400_000);
  const fill = async () => {
    for (let at = 0; at < 100; at++) await kv.commit({ put: [{ key: utf8(`key ${at}`), value }] });
  };
  await refused(fill(), 'disk.full');
  const { fileBytes = 0, quotaBytes = 0 } = (await kv.space()) ?? {};
  expect(quotaBytes).toBe(16 * 2 ** 20);
  expect(fileBytes / quotaBytes).toBeGreaterThan(0.8);
  const { revision } = await kv.status();
  const [small, removal, heartbeat] = await Promise.allSettled([
    kv.commit({ put: [put('small', '1')] }),
    kv.commit({ delete: [utf8('key 0')] }),
    kv.commit({ put: [put('heartbeat', '1')], isEssential: true }),
  ]);
  expect(small).toMatchObject({ reason: { code: 'disk.full' } });
  expect([removal, heartbeat]).toMatchObject([{ value: { committed: true } }, { value: { committed: true } }]);
  expect(await kv.changes(revision, 10)).toMatchObject([{ deletes: [utf8('key 0')] }]);
  await kv.trim(revision);
  expect((await kv.status()).trimmedTo).toBe(revision);
  await kv.close();
  await etcd.stop();
});

const put = (key: string, value: string) => ({ key: utf8(key), value: utf8(value) });

function revisionOf(result: CommitResult): Revision {
  return result.committed ? result.revision : expect.fail(`expectation ${result.failed} does not hold`);
}

async function compactTo(revision: Revision, endpoint: string): Promise<void> {
  const client = new Endpoint(endpoint, { clock: systemClock, callTimeoutMs: 5_000 });
  await client.call(generated(KV.method.compact), { revision: BigInt(revision) });
  client.close();
}

/** Retries until the call succeeds. */
async function eventually<T>(work: () => Promise<T>): Promise<T> {
  for (let attempt = 0; attempt < 50; attempt++) {
    try {
      return await work();
    } catch {
      await systemClock.sleep(100);
    }
  }
  return work();
}

async function refused(call: Promise<unknown>, code: ErrorCode): Promise<void> {
  await expect(call).rejects.toMatchObject({ name: 'CopysetError', code });
}
