import { mkdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { systemRandom } from '../../../src/base/random.ts';
import { newId } from '../../../src/contracts/storage/ids.ts';
import { readStore } from '../../../src/store/startup/catalog/accepted-loss.ts';
import { startLocalPostgres } from '../../../tools/engines/local-postgres.ts';
import { whyNoPostgres } from '../../../tools/engines/postgres.ts';
import { locksAt, putFenced } from '../../clients/locks/support.ts';
import { backupFlags } from '../../features/backup/support.ts';
import { expectDiagnosis, followAdvice } from '../../support/advice.ts';
import { issueCodesIn } from '../../support/exported-issues.ts';
import { runCommand, runHere, runWithText } from '../../support/run-command.ts';
import { whole } from '../../support/whole.ts';
import { ServedSite } from '../cluster/served-site.ts';
import { countCopies, dumpPostgres, eagerCollection, expectObjects, put, run } from './old-catalog.ts';

const missing = whyNoPostgres();
const skipped = missing === undefined ? '' : `, skipped: ${missing}`;

/** `other` becomes the data directory of another store. */
async function expectWrongDatabasesDiagnosed(directory: string, other: string, catalog: string): Promise<void> {
  const file = (await readFile(join(directory, 'store.json'), 'utf8')).replace(/"crc32c".*/, '');
  await mkdir(other);
  await writeFile(join(other, 'store.json'), file.replace((await readStore(directory)).storeId, newId(systemRandom)));
  await expectDiagnosis('other_store', other, '--catalog', catalog);
  const steps = await expectDiagnosis(
    'database_unreachable',
    directory,
    '--catalog',
    'postgres://a:secret@127.0.0.1:1/a',
  );
  expect(JSON.stringify(steps)).not.toContain('secret');
}

test.skipIf(missing !== undefined)(
  `a store on an old dump deletes nothing until it is accepted${skipped}`,
  async () => {
    await using stack = new AsyncDisposableStack();
    const site = stack.use(await ServedSite.create(''));
    const postgres = await startLocalPostgres({ directory: join(site.folder, 'postgres'), settings: ['fsync=off'] });
    stack.defer(() => postgres.stop());
    const [current, old] = [postgres.url, Object.assign(new URL(postgres.url), { pathname: '/old' }).href];
    const start = (catalog: string) => site.start('node', { catalog, args: eagerCollection });
    await run('psql', ['--command', 'CREATE DATABASE old', current]);

    let node = await start(current);
    await node.client.createBucket('models');
    for (const key of ['deleted', 'kept']) await put(node, key);
    const at = () => ({ endpoint: node.endpoint, ...site.key });
    const acquire = () => locksAt(at()).acquire('models', 'job', { ttlMs: 2_000, waitMs: 20_000 });
    const dumped = await acquire();
    await node.stop();
    await expectDiagnosis('stopped', node.directory, '--catalog', current);
    await expectDiagnosis('database_empty', node.directory, '--catalog', old);
    await expectWrongDatabasesDiagnosed(node.directory, join(site.folder, 'other'), current);
    await (await dumpPostgres(current, site.folder))(old);
    node = await start(current);
    await put(node, 'later');
    const forgotten = await acquire();
    await node.client.delete('models', 'deleted');
    await expect.poll(() => countCopies(node)).toBe(6);
    await node.stop();

    node = await start(old);
    await put(node, 'between');
    expect(await putFenced(at(), dumped)).toBe(503);
    const inNode = ['--dir', node.directory];
    expect((await node.status()).problems[0]).toContain('copyset catalog accept-old');
    expect(issueCodesIn(await (await fetch(`${node.metrics}/metrics`)).text())).toContain('catalog.old');
    const [, accept] = await expectDiagnosis('old', node.directory);
    expect(accept?.command).toBe(`copyset catalog accept-old --dir ${node.directory}`);
    const [lost, asked] = await Promise.all([
      runHere('object', 'lost', ...inNode),
      runHere('catalog', 'accept-old', ...inNode),
    ]);
    expect(lost.out).toContain('deleted');
    expect(lost.out).not.toContain('kept');
    expect(JSON.parse(asked.out)).toMatchObject({ accepted: false, lostObjects: 1 });
    expect(asked.code).not.toBe(0);
    const declined = await runWithText(['catalog', 'accept-old', ...inNode], {}, true, async () => 'no');
    expect(declined).toMatchObject({ code: 3, err: expect.stringContaining('with the old catalog? [y/N]') });
    const [, url = '', ...key] = await backupFlags(site.folder);
    for (const verb of ['create', 'prune'])
      expect((await runCommand(['backup', verb, url, ...key, ...inNode])).last.error).toContain('accept-old');
    expect(await countCopies(node)).toBe(9);
    await node.stop();

    node = await start(current);
    await expectObjects(node, ['kept', 'later']);
    await expect.poll(() => node.status()).toMatchObject({ problems: [], safety: whole });
    await expect.poll(() => countCopies(node)).toBe(6);
    await node.stop();

    node = await start(old);
    await followAdvice('catalog.old', node.directory);
    expect((await node.status()).oldCatalog).toBeUndefined();
    expect(await putFenced(at(), dumped)).toBe(412);
    // The time alone would make the token higher, but not by this much.
    expect((await acquire()).token).toBeGreaterThan(forgotten.token + 2 ** 35);
    await expect.poll(() => countCopies(node)).toBe(3);
    await expect.poll(async () => (await node.status()).lost?.objects).toBe(2);
  },
);
