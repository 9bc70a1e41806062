import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import { startLocalPostgres } from '../../../tools/engines/local-postgres.ts';
import { whyNoPostgres } from '../../../tools/engines/postgres.ts';
import { followAdvice } from '../../support/advice.ts';
import { countCopies, dumpPostgres, eagerCollection, expectObjects, put } from '../catalog/old-catalog.ts';
import { commandOn, untilSettled, waiting } from '../cluster/operated-site.ts';
import { ServedSite } from '../cluster/served-site.ts';

const missing = whyNoPostgres();

describe.skipIf(missing)(`a catalog that was restored from a dump${missing ? `, skipped: ${missing}` : ''}`, () => {
  test('finds its fragments, and deletes those of a class that it never had only when it is accepted', async () => {
    await using stack = new AsyncDisposableStack();
    const site = stack.use(await ServedSite.create(''));
    const postgres = await startLocalPostgres({ directory: join(site.folder, 'postgres'), settings: ['fsync=off'] });
    stack.defer(() => postgres.stop());
    const start = () => site.start('node', { catalog: postgres.url, args: ['--volumes', '6', ...eagerCollection] });
    let node = await start();
    await connectAdmin(node.directory).createBucket({ bucket: 'models', erasure: '4+2' });
    await put(node, 'kept');
    await node.stop();
    const restore = await dumpPostgres(postgres.url, site.folder);

    node = await start();
    await connectAdmin(node.directory).createBucket({ bucket: 'later', erasure: '3+2' });
    await node.client.put('later', 'object', Buffer.from('of an unknown class'));
    await node.stop();
    await restore(postgres.url);

    node = await start();
    await expectObjects(node, ['kept']);
    expect(await commandOn(node, 'scrub', '--deep')).toMatchObject({ code: 0 });
    expect(await countCopies(node)).toBe(6 + 5);
    await followAdvice('catalog.old', node.directory);
    await expect.poll(() => countCopies(node), waiting).toBe(6);
    await untilSettled(node);
    await expectObjects(node, ['kept']);
  });
});
