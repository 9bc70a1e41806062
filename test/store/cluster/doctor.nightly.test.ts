/** `copyset doctor` on the nodes of a site. */

import { once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { type AddressInfo, createServer } from 'node:net';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { checkSite } from '../../../src/cli/server/doctor/site.ts';
import type { Diagnosis } from '../../../src/contracts/admin/diagnosis.ts';
import { type RunningEtcd, startEtcd, whyNoEtcd } from '../../../tools/engines/etcd.ts';
import { remedyByHand } from '../../support/advice.ts';
import { runHere } from '../../support/run-command.ts';
import { ServedSite } from './served-site.ts';

const missing = whyNoEtcd();
const waiting = { timeout: 60_000, interval: 1_000 };
const singleEtcd = expect.stringMatching(/^The catalog has no redundancy/);
const oneDisk = ['--volumes', '1'];

/** Leaves out the checks whose results depend on the machine that runs the test. */
async function complaints(...args: readonly string[]): Promise<string[]> {
  const { out } = await runHere('doctor', '--json', ...args);
  const found = out.split('\n').flatMap((line) => (line === '' ? [] : (JSON.parse(line) as Diagnosis)));
  expect(found.map(({ check }) => check)).toContain('server');
  const dependsOnMachine = ({ check, message }: Diagnosis) =>
    ['clock', 'limits', 'modules'].includes(check) || /free space|sync/.test(message);
  return found.flatMap((each) => (each.state === 'ok' || dependsOnMachine(each) ? [] : each.message));
}

describe.skipIf(missing !== undefined)(`doctor${missing ? `, skipped: ${missing}` : ''}`, () => {
  let etcd: RunningEtcd;
  beforeAll(async () => {
    etcd = await startEtcd();
  });
  afterAll(() => etcd.stop());
  const catalog = (name: string) => `etcd://${etcd.endpoint}/${name}`;

  test('accepts nodes with one disk, and notices other versions and a node that is down', async () => {
    await using site = await ServedSite.create(catalog('healthy'));
    const start = (name: string) => site.start(name, { args: oneDisk });
    const [first, , third] = await Promise.all([start('a'), start('b'), start('c')]);
    const diagnose = () => complaints('--dir', first.directory, '--catalog', catalog('healthy'));
    await expect.poll(diagnose, waiting).toEqual([singleEtcd]);

    const status = await first.status();
    const nodes = status.nodes?.map((node) => ({ ...node, version: node.name === 'b' ? '2.0.0' : '1.0.0' })) ?? [];
    const message = 'The nodes run different versions: 1.0.0 on a, c; 2.0.0 on b.';
    const found = checkSite({ catalog: catalog('healthy') }, { ...status, nodes });
    expect(found).toContainEqual(expect.objectContaining({ state: 'warning', message }));

    await third.stop();
    const expected = [/^Node c is down/, /^Writes can stop/].map((text) => expect.stringMatching(text));
    await expect.poll(diagnose, waiting).toEqual([singleEtcd, ...expected]);
  });

  test('names a node that the others cannot reach', async () => {
    await using site = await ServedSite.create(catalog('hidden'));
    const wrongAddress = ['--node-listen', '127.0.0.1:0', '--node-address', '127.0.0.1:1'];
    const first = await site.start('a', { args: oneDisk });
    const hidden = await site.start('b', { args: ['--volumes', '0', ...wrongAddress] });
    const expected = [/^Node b does not answer a at 127.0.0.1:1/, /^Node b tells the others to call it at 127.0.0.1:1/];
    await expect
      .poll(() => complaints('--dir', hidden.directory, '--catalog', catalog('hidden')), waiting)
      .toEqual(expect.arrayContaining(expected.map((text) => expect.stringMatching(text))));
    await remedyByHand('node.unreachable', first.directory, async () => {
      await hidden.stop();
      await site.start('b', { args: ['--volumes', '0'] });
    });
  });

  test('before the start, needs a root key and a free node port, but no disk', async ({ onTestFinished }) => {
    const inMemory = await mkdtemp('/dev/shm/copyset-doctor-');
    onTestFinished(() => rm(inMemory, { recursive: true }));
    const ports = ['--listen', '127.0.0.1:0', '--metrics-listen', '127.0.0.1:0'];
    const node = ['--dir', inMemory, '--catalog', catalog('new'), '--volumes', '0', ...ports];
    await writeFile(join(inMemory, 'secret'), 'secret-of-the-site');
    const key = ['--root-access-key-id', 'ADMIN', '--root-secret-key-file', join(inMemory, 'secret')];
    expect(await complaints(...node, ...key)).toEqual([singleEtcd]);

    await using other = createServer().listen(0, '127.0.0.1');
    await once(other, 'listening');
    const used = `127.0.0.1:${(other.address() as AddressInfo).port}`;
    const expected = [used, 'need the same root key'].map((text) => expect.stringContaining(text));
    expect(await complaints(...node, '--node-listen', used)).toEqual([singleEtcd, ...expected]);
  });
});
