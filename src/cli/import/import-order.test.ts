/** Every kind of import leaves checkpoints from which a job can resume, also if it is interrupted. */
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { contentOf } from '../../../test/support/bucket-content.ts';
import { CommandSandbox } from '../../../test/support/command-sandbox.ts';
import { setVersioning } from './s3-objects.ts';

let source: CommandSandbox;
let target: CommandSandbox;

beforeEach(async () => {
  [source, target] = await Promise.all([CommandSandbox.start(), CommandSandbox.start()]);
});

afterEach(async () => {
  for (const box of [source, target]) await box[Symbol.asyncDispose]();
});

const steps = [800, 900, 1000, 1100];
const save = (step: number, last = '.metadata') =>
  source.putObjects({ [`step-${step}/shard`]: `weights ${step}`, [`step-${step}/${last}`]: `index ${step}` });
const addRule = (pattern: string, lastFile?: string) =>
  target.client.changeCheckpointRules('bucket', { put: { pattern, lastFile } });

async function expectLatest(step: number): Promise<void> {
  expect(await target.client.latestCheckpoint('bucket', 'home/')).toMatchObject({ checkpoint: { step } });
  const { checkpoints } = await target.client.listCheckpoints('bucket', { prefix: 'home/' });
  expect(checkpoints.filter((each) => each.state !== 'complete' || each.keptBecause === 'conflict')).toEqual([]);
}

/** A full disk ends an import at once, and it cleans up no more than a killed one. */
function stopAt(method: string, name: string): void {
  target.proxy.next(1, 'full', (asked) => asked.method === method && asked.target.includes(name));
}

describe.each([
  { kind: 'without versions', flags: [] },
  { kind: 'with versions', flags: [], versioned: () => [source] },
  {
    kind: 'of current objects into a bucket with versions',
    flags: ['--current-only'],
    versioned: () => [source, target],
  },
  { kind: 'as a cache', flags: ['--as-cache'] },
])('an import $kind', ({ flags, versioned }) => {
  beforeEach(async () => {
    for (const { client } of versioned?.() ?? []) await setVersioning(client, 'bucket', 'Enabled');
  });

  async function runImport(...more: readonly string[]) {
    const from = ['--from-endpoint', source.proxy.endpoint, '--from-credentials', await source.credentialsFile()];
    return target.run('import', source.url(), target.url(), ...from, ...flags, ...more);
  }

  test('orders folders for a later rule, also when it replaces a shard and is interrupted', async () => {
    for (const step of steps) await save(step);
    expect((await runImport()).code).toBe(0);
    await addRule('*/step-{step}/', '.metadata');
    await expectLatest(1100);
    await source.putObjects({ 'step-900/shard': 'other weights' });
    for (const name of ['step-900/shard', 'step-900/.metadata']) {
      stopAt('PUT', name);
      expect((await runImport()).code).toBe(3);
      expect(await target.api.keys()).not.toContain('home/step-900/.metadata');
    }
    stopAt('PUT', 'step-1100/.metadata');
    expect((await runImport()).code).toBe(3);
    expect((await runImport()).code).toBe(0);
    await expectLatest(1100);
    expect(await runImport()).toMatchObject({ code: 0, last: { copied: 0, hidden: 0, gone: 0 } });
    if (flags.length === 0)
      expect(await contentOf(target.client, 'bucket')).toEqual(await contentOf(source.client, 'bucket'));
  });

  test("holds back a rule's last file after a failed shard, and deletes it first", async () => {
    await addRule('*/step-{step}/', 'whole');
    for (const step of steps) await save(step, 'whole');
    source.proxy.next(1, 'deny', (asked) => asked.method === 'HEAD' && asked.target.includes('step-900/shard'));
    expect((await runImport()).code).toBe(3);
    expect(await target.api.keys()).not.toContain('home/step-900/whole');
    expect((await runImport()).code).toBe(0);
    await expectLatest(1100);
    for (const name of ['shard', 'whole']) await source.client.delete(source.object(`step-1100/${name}`));
    stopAt('DELETE', 'step-1100/whole');
    expect((await runImport('--delete')).code).toBe(3);
    expect(await target.api.keys()).toContain('home/step-1100/shard');
    expect((await runImport('--delete')).code).toBe(0);
    await expectLatest(1000);
  });

  test('orders single objects, also if old versions cannot be removed', async () => {
    target.proxy.decide = (asked) =>
      asked.method === 'DELETE' && asked.target.includes('versionId') ? 'deny' : undefined;
    for (const step of steps) await source.putObjects({ [`step-${step}.pt`]: 'weights' });
    source.proxy.next(1, 'deny', (asked) => asked.method === 'HEAD' && asked.target.includes('step-900'));
    for (const code of [3, 0]) expect((await runImport('--parallel', '1')).code).toBe(code);
    await addRule('*/step-{step}.pt');
    await expectLatest(1100);
    await source.putObjects({ 'step-1100.pt': 'changed' });
    expect((await runImport()).code).toBe(0);
    await expectLatest(1100);
  });

  test('keeps a rollback visible until it is accepted, and still knows its own last files then', async () => {
    await addRule('*/step-{step}/', '.metadata');
    for (const step of [900, 1000]) await save(step);
    await runImport();
    await save(900);
    expect((await runImport()).err).toContain(`copyset checkpoint accept ${target.url()}`);
    await runImport();
    expect(await target.client.latestCheckpoint('bucket', 'home/')).toMatchObject({ outcome: 'unclear' });
    await target.run('checkpoint', 'accept', target.url(), '--yes');
    await expectLatest(1000);
    for (const name of ['shard', '.metadata']) await source.client.delete(source.object(`step-1000/${name}`));
    expect((await runImport('--delete')).code).toBe(0);
    await expectLatest(900);
  });

  test('hides the _SUCCESS of any folder while its files are replaced', async () => {
    await source.putObjects({ 'A.bin': 'old', _SUCCESS: '' });
    await runImport();
    await source.putObjects({ 'A.bin': 'new' });
    stopAt('PUT', 'A.bin');
    await runImport();
    expect(await target.objects()).toEqual({ 'A.bin': 'old' });
    expect((await runImport()).code).toBe(0);
    expect(await target.objects()).toEqual(await source.objects());
  });
});
