import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { freePort } from '../../../../tools/engines/child.ts';
import { startEtcd, whyNoEtcd } from '../../../../tools/engines/etcd.ts';
import { startLocalPostgres } from '../../../../tools/engines/local-postgres.ts';
import { whyNoPostgres } from '../../../../tools/engines/postgres.ts';
import { utf8 } from '../../../base/bytes.ts';
import { systemClock } from '../../../base/clock.ts';
import { JobRunner } from '../../../base/jobs/runner.ts';
import { createLog } from '../../../base/observe/log.ts';
import { Arbiter, openArbiterAt } from './arbiter.ts';
import { openCatalogAt } from './catalog-url.ts';

const key = utf8('heartbeat');
const patiently = { timeout: 20_000 };

function connect(url: string): Arbiter {
  const log = createLog({ level: 'error', clock: systemClock, write: () => undefined });
  const arbiter = new Arbiter({
    url,
    clock: systemClock,
    runner: new JobRunner({ clock: systemClock, log }),
    checkMs: 50,
    keepHistoryMs: 100,
  });
  onTestFinished(() => arbiter.close());
  return arbiter;
}

/** Two sites share the arbiter, a catalog with the same URL sees nothing of it, and the history is trimmed. */
async function expectShared(first: Arbiter, url: string): Promise<void> {
  await expect.poll(() => first.status().failure, patiently).toBeUndefined();
  await first.commit({ expect: [{ kind: 'absent', key }], put: [{ key, value: utf8('1') }] });
  const written = await connect(url).get(key);
  expect(written?.value).toEqual(utf8('1'));
  const [catalog, raw] = await Promise.all([openCatalogAt(url), openArbiterAt(url)]);
  expect((await catalog.range({ from: new Uint8Array(), limit: 1 })).entries).toEqual([]);
  await expect.poll(async () => (await raw.status()).trimmedTo, patiently).toBe(written?.revision);
  await Promise.all([catalog.close(), raw.close()]);
}

const noPostgres = whyNoPostgres();
test.skipIf(noPostgres)(`PostgreSQL may be down at first${noPostgres ? `: skipped: ${noPostgres}` : ''}`, async () => {
  const directory = await mkdtemp(join(tmpdir(), 'copyset-arbiter-'));
  onTestFinished(() => rm(directory, { recursive: true }));
  const settings = { directory, port: await freePort(), settings: ['fsync=off'] };
  const stopped = await startLocalPostgres(settings);
  await stopped.stop();
  const arbiter = connect(stopped.url);
  await expect(arbiter.get(key)).rejects.toMatchObject({ code: 'kv.unreachable' });
  await expect.poll(() => arbiter.status().failure).toContain('PostgreSQL at');
  expect(arbiter.status().url).not.toContain('@');
  const server = await startLocalPostgres(settings);
  onTestFinished(() => server.stop());
  await expectShared(arbiter, server.url);
});

const noEtcd = whyNoEtcd();
test.skipIf(noEtcd)(`etcd may hang at first, and restart later${noEtcd ? `: skipped: ${noEtcd}` : ''}`, async () => {
  const etcd = await startEtcd();
  onTestFinished(() => etcd.stop());
  const url = `etcd://${etcd.endpoint}`;
  etcd.signal('SIGSTOP');
  const arbiter = connect(url);
  await expect.poll(() => arbiter.status().failure, patiently).toBeDefined();
  etcd.signal('SIGCONT');
  await expectShared(arbiter, url);
  await etcd.restart();
  await expect.poll(async () => (await arbiter.get(key))?.value, patiently).toEqual(utf8('1'));
});
