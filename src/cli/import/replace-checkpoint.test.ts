/** A copy over the only checkpoint of a run may fail anywhere. A job must then neither load a mix nor start anew. */
import { afterEach, beforeEach, expect, test } from 'vitest';
import { CommandSandbox } from '../../../test/support/command-sandbox.ts';

let source: CommandSandbox;
let target: CommandSandbox;

beforeEach(async () => {
  [source, target] = await Promise.all([CommandSandbox.start(), CommandSandbox.start()]);
  await target.client.changeCheckpointRules('bucket', { put: { pattern: '*/step-{step}/', lastFile: '.metadata' } });
});

afterEach(async () => {
  for (const box of [source, target]) await box[Symbol.asyncDispose]();
});

const saved = (text: string) => ({ 'step-1/a.distcp': text, 'step-1/b.distcp': text, 'step-1/.metadata': text });

async function runImport(...more: readonly string[]) {
  const from = ['--from-endpoint', source.proxy.endpoint, '--from-credentials', await source.credentialsFile()];
  return target.run('import', source.url(), target.url(), ...from, '--parallel', '1', ...more);
}

function denyAtSource(ending: string): void {
  source.proxy.decide = (asked) => (asked.target.endsWith(ending) ? 'deny' : undefined);
}

test.each(['import', 'sync'])('%s may be killed before any write', async (verb) => {
  const copy = async (text: string) => {
    await Promise.all([source.putObjects(saved(text)), target.writeFiles(saved(text))]);
    return verb === 'import' ? runImport() : target.run(verb, target.path(), target.url(), '--parallel', '1');
  };
  await copy('old');
  const outcomes = new Set<string>();
  target.proxy.before = async ({ method }) => {
    if (method !== 'PUT' && method !== 'DELETE') return;
    const { outcome } = await target.client.latestCheckpoint('bucket', 'home/');
    outcomes.add(outcome === 'found' ? Object.values(await target.objects()).join() : outcome);
  };
  expect((await copy('new')).code).toBe(0);
  expect([...outcomes]).toEqual(['old,old,old', 'unclear']);
});

test.each(['.distcp', '.metadata'])('a copy stays whole if the source cannot send %s', async (ending) => {
  for (const text of ['old', 'new']) {
    await source.putObjects(saved(text));
    await runImport();
    await source.run('sync', source.url(), source.path());
    denyAtSource(ending);
  }
  expect([await target.objects(), await source.files()]).toEqual([saved('old'), saved('old')]);
});

test.each([
  { denied: '/b', left: { a: 'new', b: 'b' } },
  { denied: '/_SUCCESS', left: { a: 'old', b: 'b', _SUCCESS: '' } },
])('a deleted _SUCCESS vouches for no new file if the check of $denied fails', async ({ denied, left }) => {
  await source.putObjects({ a: 'old', b: 'b', _SUCCESS: '' });
  await runImport();
  for (const name of ['b', '_SUCCESS']) await source.client.delete(source.object(name));
  await source.putObjects({ a: 'new' });
  denyAtSource(denied);
  for (const flag of ['--delete', '--as-cache']) {
    expect((await runImport(flag)).code).toBe(3);
    expect(await target.objects()).toEqual(left);
  }
});

test('an import fails if a listed object never arrives', async () => {
  await source.putObjects({ a: 'a' });
  source.proxy.before = async (asked) => {
    if (asked.target.includes('list-type')) source.proxy.changeHeaders = () => ({ etag: '"other"' });
  };
  expect(await runImport()).toMatchObject({ code: 3, last: { failed: 1 } });
});

test.each(['import', 'sync'])('%s warns if the source calls a checkpoint changed', async (verb) => {
  await source.client.changeCheckpointRules('bucket', { put: { pattern: '*/step-{step}/', lastFile: '.metadata' } });
  const copy = () => (verb === 'import' ? runImport() : source.run(verb, source.url('step-1/'), source.path()));
  await source.putObjects(saved('old'));
  expect((await copy()).err).not.toContain('warning');
  await source.putObjects({ 'step-1/a.distcp': 'new' });
  expect(await copy()).toMatchObject({ code: 0, err: expect.stringContaining('step-1/ was changed after its last') });
});
