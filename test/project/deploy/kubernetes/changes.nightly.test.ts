/**
 * Installs the examples of values.yaml, and gives the running release values that are wrong or affect clients.
 *
 * @module-tag alone
 */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { parse } from 'yaml';
import { chart, describeOnKubernetes } from './namespace.ts';

const waiting = { timeout: 180_000, interval: 2_000 };
const defaults = await readFile(join(chart, 'values.yaml'), 'utf8');
const blocks = [...defaults.matchAll(/^(\w+): \{\}\n((?:# {2}.*\n)+)/gm)];
const examples = parse(blocks.map(([, name, lines = '']) => `${name}:\n${lines.replace(/^#/gm, '')}`).join(''));

describeOnKubernetes('Changes to a running release', (namespace) => {
  /** Returns all that the operator sees. */
  const upgrade = (values: string) =>
    namespace.run('sh', '-c', `helm upgrade copyset ${chart} --reuse-values --set ${values} 2>&1`);

  test('the examples of values.yaml and the commands of the notes work as written', async () => {
    expect(Object.keys(examples)).toEqual(['buckets', 'keys', 'roles']);
    await namespace.install('copyset', examples);
    await namespace.expectHealthy('copyset');
    const notes = await namespace.run('helm', 'get', 'notes', 'copyset');
    const inTerminal = (words: string) =>
      namespace.run('script', '-qec', new RegExp(`^ {4}.* ${words}$`, 'm').exec(notes)?.[0] ?? 'false', '/dev/null');
    expect(await inTerminal('copyset status')).toMatch(/^[^{]*Your data is safe/);
    expect(await inTerminal('copyset console')).toMatch(/^[^{]*http:\/\/127.0.0.1:9003/);
  });

  test.each([
    ['config.memory-byte=4GiB', 'did you mean `memory-bytes`?'],
    ['config.memory-bytes=4Gigs', "is '4Gigs'; expected"],
    ['storage.size=200Gi', 'kubernetes-runbooks.md#get-larger-disks'],
  ])('%s is refused before anything changes', async (value, message) => {
    const state = () => namespace.kubectl('get', 'service/copyset', 'configmap/copyset-setup', '-o', 'yaml');
    const before = await state();
    await expect(upgrade(`${value},service.port=80`)).rejects.toThrow(message);
    expect(await state()).toBe(before);
    expect(await namespace.field('statefulset/copyset', '.metadata.generation')).toBe('1');
  });

  test('a new endpoint is announced once, and another spelling of a size is no change', async () => {
    const host = `http://copyset.${namespace.name}.svc`;
    expect(await upgrade('service.port=80')).toContain(`The S3 endpoint changes from ${host}:9000 to ${host}:80.`);
    expect(await upgrade('storage.size=102400Mi')).not.toContain('WARNING');
  });

  test('while a new pod cannot start, an old one keeps its configuration through a reboot', async () => {
    await upgrade('config.backup-key-file=/none');
    await expect.poll(() => namespace.kubectl('logs', 'copyset-2'), waiting).toContain('/none');
    const machine = await namespace.field('pod/copyset-1', '.spec.nodeName');
    await namespace.cluster.killMachine(machine);
    await namespace.cluster.addMachine(machine);
    const container = async () => JSON.parse(await namespace.field('pod/copyset-1', '.status.containerStatuses[0]'));
    await expect.poll(container, waiting).toMatchObject({ ready: true, lastState: { terminated: {} } });
    await expect.poll(() => namespace.copyset('copyset-0', 'bucket', 'ls'), waiting).toContain('archive');
  });
});
