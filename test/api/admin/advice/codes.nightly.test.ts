/** The advice of `status` for erasure codes that survive less than they promise. */
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { whyNoEtcd } from '../../../../tools/engines/etcd.ts';
import { commandOn, withEtcd } from '../../../store/cluster/operated-site.ts';
import { ServedSite } from '../../../store/cluster/served-site.ts';
import { withFolder } from '../../../store/disks/with-folder.ts';
import { followAdvice } from '../../../support/advice.ts';
import { startDev } from '../../../support/dev-process.ts';
import { runHere } from '../../../support/run-command.ts';

const missing = whyNoEtcd();

test('a fifth disk lets the catalog survive as much as 2+2 does', () =>
  withFolder(async (folder) => {
    const store = join(folder, 'store');
    await using _ = await startDev(store, '--volumes', '4');
    expect(await runHere('bucket', 'create', 'coded', '--erasure', '2+2', '--dir', store)).toMatchObject({ code: 0 });
    await followAdvice('catalog.few_journals', store, { fill: { PATH: join(folder, 'new') } });
  }));

describe.skipIf(missing !== undefined)(`a site${missing ? `, skipped: ${missing}` : ''}`, () => {
  const catalog = withEtcd();

  test('a disk in the smallest node relieves a node that has too many fragments', async () => {
    await using site = await ServedSite.create(catalog('crowded'));
    const a = await site.start('a', { args: ['--volumes', '6'] });
    expect(await commandOn(a, 'bucket', 'create', 'coded', '--erasure', '3+3')).toMatchObject({ code: 0 });
    await site.start('b', { args: ['--volumes', '2'] });
    const c = await site.start('c', { args: ['--volumes', '1'] });
    await followAdvice('volume.crowded', c.directory, { fill: { PATH: join(site.folder, 'new') } });
  });
});
