import { randomBytes } from 'node:crypto';
import { appendFile, mkdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { MiB } from '../../../src/base/units.ts';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import { whyNoEtcd } from '../../../tools/engines/etcd.ts';
import { findText } from '../../support/client.ts';
import { sized } from '../../support/size.ts';
import { whole } from '../../support/whole.ts';
import { commandOn, untilSettled, withEtcd } from '../cluster/operated-site.ts';
import { ServedSite } from '../cluster/served-site.ts';
import { checkFiles, syncFiles, whySkipped } from './stock-tools.ts';

/** The AWS CLI sends ten parts of 8 MiB at once, and some parts must begin after the kill. */
const dataBytes = sized({ sample: 128, full: 1024 }) * MiB;
const patiently = { timeout: sized({ sample: 120_000, full: 600_000 }), interval: 1_000 };
const missing = whySkipped ?? whyNoEtcd();

describe.skipIf(missing)(`three nodes with 5+4${missing ? `, skipped: ${missing}` : ''}`, () => {
  const catalog = withEtcd();

  test('complete an upload without a killed node, and after its return lose nothing with another one', async () => {
    await using site = await ServedSite.create(catalog('coded'));
    const start = (name: string) => site.start(name, { args: ['--volumes', '3'] });
    const [a, b, c] = await Promise.all([start('a'), start('b'), start('c')]);
    await untilSettled(a, { problems: [], volumes: { length: 9 } });
    expect((await commandOn(a, 'bucket', 'create', 'coded', '--erasure', '4+2')).text).toContain('5+4');
    expect(await commandOn(a, 'bucket', 'create', 'coded', '--erasure', '5+4')).toMatchObject({ code: 0 });
    const files = join(site.folder, 'files');
    await mkdir(files);
    for (let bytes = 0; bytes < dataBytes; bytes += MiB) await appendFile(join(files, 'weights'), randomBytes(MiB));

    const uploading = syncFiles({ ...site.key, ...a }, files, 'coded');
    const get = async (target: string) => (await a.client.ask({ method: 'GET', target })).body.toString();
    const parts = async () => get(`/coded/weights?uploadId=${findText(await get('/coded?uploads='), 'UploadId')}`);
    await Promise.race([uploading, expect.poll(parts, { ...patiently, interval: 25 }).toContain('<Part>')]);
    await b.stop('SIGKILL');
    await uploading;
    expect((await a.status()).underReplicatedBlocks, 'blocks that were written after the kill').toBeGreaterThan(0);
    await checkFiles({ ...site.key, ...c }, files, 'coded');

    const returned = await start('b');
    await expect.poll(() => a.status(), patiently).toMatchObject({ safety: whole });
    const { objects } = await connectAdmin(a.directory).locateObjects({ bucket: 'coded', prefix: '' });
    await c.stop('SIGKILL');
    await rm(c.directory, { recursive: true });
    for (const node of [returned, a]) await checkFiles({ ...site.key, ...node }, files, 'coded');

    // For a scheduler, each byte was local to one node.
    const local = Object.values(objects[0]?.nodes ?? {});
    expect([local.length, local.reduce((sum, bytes) => sum + bytes, 0)]).toEqual([3, dataBytes]);
  });
});
