/** Starts this program on what a release has left in the folder of a setup, and checks all that it promises. */

import { once } from 'node:events';
import { utimes } from 'node:fs/promises';
import { createServer } from 'node:http';
import { text } from 'node:stream/consumers';
import { expect, onTestFailed } from 'vitest';
import { present } from '../../../../src/base/assert.ts';
import { connectAdmin } from '../../../../src/clients/admin/client.ts';
import type { BackupResult } from '../../../../src/contracts/admin/backup-service.ts';
import { whole } from '../../../support/whole.ts';
import { confirmDate, exampleOf, unpack } from '../baseline/examples.ts';
import { hashFiles } from '../hash-files.ts';
import { differencesOf } from './compare.ts';
import { Deployment, type Member, type Setup, today } from './deployment.ts';
import { bytesOf, masterKeyOf } from './fill.ts';
import { expectContent, expectLockKept, goOn, waiting } from './go-on.ts';
import { send } from './requests.ts';
import { repeatView, titleOf } from './view.ts';
import { backupOf, type Recorded, readRecord, replicated, startRestored } from './write.ts';

async function expectView(all: Deployment, { kept, views }: Recorded, of: Member, member = of): Promise<void> {
  const before = present(views[of], `the view of ${of}`);
  const differences = differencesOf(all.release, before, await repeatView(all, member, kept, before));
  expect.soft(differences, `the view of ${member}`).toEqual([]);
}

async function expectEdge(all: Deployment, record: Recorded): Promise<void> {
  using edge = all.client('edge', present(record.kept.keys.edge, 'the key of the edge'));
  await expect.poll(() => edge.get('plain', 'small'), waiting).toBeDefined();
  await expectView(all, record, 'edge');
}

/** Starts the receiver of events. `keys` has the key of each event so far. */
async function startWebhook(all: Deployment) {
  const keys = new Set<string>();
  const server = createServer((request, response) => {
    void text(request).then((body) => {
      for (const { s3 } of JSON.parse(body).Records ?? []) keys.add(s3.object.key);
      response.end();
    }, request.destroy.bind(request));
  });
  await once(server.listen(19_000, all.host('webhook')), 'listening');
  return { keys, [Symbol.dispose]: () => server.close().closeAllConnections() };
}

/** The events of a stored example are older than a week, so the store may drop them if it says so. */
const missedEvents = 'webhook.missed_events';

async function expectHealthy(all: Deployment, member: Member, { isStored }: Recorded): Promise<void> {
  const health = async () => {
    const { safety, issues } = await connectAdmin(all.path(member)).status();
    const problems = issues.filter(
      ({ severity, code }) => severity === 'problem' && !(isStored && code === missedEvents),
    );
    return { safety, problems };
  };
  // That setup has one disk and one service, so that most copies are in S3.
  const codes = all.setup === 's3-volumes' ? ['volume.too_few', 'catalog.one_journal'] : [];
  await expect.poll(health, waiting).toMatchObject({ safety: whole, problems: codes.map((code) => ({ code })) });
}

async function expectEvents(all: Deployment, keys: ReadonlySet<string>, { isStored }: Recorded): Promise<void> {
  const isDropped = async () =>
    (await connectAdmin(all.path('a')).status()).issues.some(({ code }) => code === missedEvents);
  await expect.poll(() => [...keys], waiting).toContain('after');
  await expect.poll(async () => keys.has('before') || (isStored && (await isDropped())), waiting).toBe(true);
}

async function expectEqualSites(all: Deployment): Promise<void> {
  using east = all.client('a');
  using west = all.client('west');
  for (const bucket of Object.keys(replicated)) {
    const listBoth = () => Promise.all([east.listVersions(bucket), west.listVersions(bucket)]);
    await expect
      .poll(async () => new Set((await listBoth()).map(String)).size, { ...waiting, message: bucket })
      .toBe(1);
  }
}

async function expectReplication(all: Deployment, record: Recorded): Promise<void> {
  using east = all.client('a');
  using west = all.client('west');
  await west.put('both', 'later', bytesOf(70, 100));
  await expectEqualSites(all);
  await expectContent(east, '/both/from-west', bytesOf(50, 100));
  await expectContent(east, '/both/later', bytesOf(70, 100));
  for (const bucket of ['plain', 'versions', 'secret', 'both'])
    await expectContent(west, `/${bucket}/backlog`, bytesOf(51, 100));
  await expectContent(west, '/versions/backlog-parts?partNumber=2', bytesOf(53, 10));
  expect(await west.get('plain', 'copied')).toBeUndefined();
  await all.run('west', 'site', 'verify');
  for (const path of ['/plain/small', '/plain/backlog', '/locked/held']) {
    const sitesOf = async () => (await send(east, `HEAD ${path}`)).headers['x-copyset-durable-in'];
    await expect.poll(sitesOf, waiting).toBe('east,west');
  }
  await expectHealthy(all, 'west', record);

  using edge = all.client('edge', present(record.kept.keys.edge, 'the key of the edge'));
  const changed = bytesOf(71, 10);
  await east.put('plain', 'small', changed);
  await expect.poll(async () => (await edge.get('plain', 'small'))?.body.equals(changed), waiting).toBe(true);
}

/** The restore leaves the backup as it is. */
async function expectRestore(all: Deployment, record: Recorded): Promise<void> {
  const before = await hashFiles(all.path('backup'));
  await startRestored(all);
  await expectView(all, record, 'restored');
  await all.stop('restored');
  expect(await hashFiles(all.path('backup'))).toEqual(before);
}

/** Leaves all members stopped. The engines must be running. */
export async function expectUpgrade(all: Deployment): Promise<void> {
  onTestFailed(() => void process.stderr.write(`${all.logs}\n`));
  all.program = today;
  const record = await readRecord(all);
  const { kept, views, isStored } = record;
  const others: Member[] = all.setup === 'two-sites' ? ['west', 'edge'] : [];
  using webhook = await startWebhook(all);

  // Each site is viewed alone, as it was by the release, so that it can serve only what it has stored.
  await all.startNodes();
  await expectLockKept(all, kept);
  await expectView(all, record, 'a', all.nodes.at(-1));
  if (others.length > 0) {
    await all.stop('a');
    await all.start('west');
    await expectView(all, record, 'west');
    // After a migration, an edge needs its site once.
    await all.start('a');
    await all.start('edge');
    await expectEdge(all, record);
    if (isStored) await confirmDate(all.path('west'));
  }
  if (views.restored !== undefined) await expectRestore(all, record);

  if (isStored) await expect.poll(() => confirmDate(all.path('a')), waiting).toBeUndefined();
  await goOn(all, kept);
  if (all.has('events')) await expectEvents(all, webhook.keys, record);
  if (others.length > 0) await expectReplication(all, record);
  if (views.restored !== undefined) {
    // An unpacked example is a copy of its store, so it may begin a new series.
    const { result } = await all.run<{ result: BackupResult }>('a', 'backup', 'create', ...backupOf(all));
    const series = present(result.snapshot?.series, 'the series of the new backup');
    await all.run('a', 'backup', 'verify', ...backupOf(all), ...masterKeyOf(all), '--series', series);
  }
  expect(await all.run('a', 'scrub', '--deep')).not.toHaveProperty('findings');
  await expectHealthy(all, 'a', record);

  // A second start must not migrate anything again.
  const light = (views.a ?? []).filter(({ question }) =>
    /^(HEAD |GET \/\w*\?|GET \S+\?attributes)/.test(titleOf(question)),
  );
  const view = await repeatView(all, 'a', kept, light);
  await all.stop(...all.nodes);
  await all.startNodes();
  expect(differencesOf(today, view, await repeatView(all, 'a', kept, view)), 'the view after a restart').toEqual([]);
  await all.stop(...all.nodes, ...others);
}

/** Checks the upgrade of a stored example. */
export async function expectExample(release: string, setup: Setup): Promise<void> {
  await using all = await Deployment.reserve(release, setup);
  unpack(exampleOf(release, `${setup}.tar.zst`), all.folder);
  if (all.has('targets')) {
    // An archive keeps no times, but a target knows its own files by theirs.
    const { views } = await readRecord(all);
    const listing = views.a?.find(({ question }) => 'line' in question && question.line === 'GET /copied?list-type=2');
    const time = new Date(present(listing?.answer['ListBucketResult.Contents.LastModified'], 'the time of the copy'));
    await utimes(all.path('target', 'old'), time, time);
  }
  await all.startEngines();
  await expectUpgrade(all);
}
