/**
 * The chart's job applies the values of one release through its life, and `helm test` judges the site.
 *
 * @module-tag alone
 */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { parse } from 'yaml';
import { root } from '../../../../tools/process.ts';
import { chart, describeOnKubernetes } from './namespace.ts';

const page = await readFile(join(root, 'docs/operating/kubernetes.md'), 'utf8');
const examples = [...page.matchAll(/```yaml\n(.*?)```/gs)].map(([, text = '']) => parse(text));
const example = (field: string) => examples.find((each) => field in each);
const jobs = '--selector=app.kubernetes.io/name=copyset-setup';
const patiently = { timeout: 120_000, interval: 2_000 };

describeOnKubernetes('The values of the chart', (namespace) => {
  const base = { tls: { site: true }, setup: { testSeconds: 0 } };
  // No machine runs a member, so the edge looks like one that an interrupted job has just added.
  const fleet = { enabled: true, buckets: ['models'], budget: '64MiB', nodeSelector: { gpu: 'none' } };
  const values = { ...base, ...example('buckets'), fleet };

  const runFromPage = (start: string) =>
    namespace.run('sh', '-c', new RegExp(`^ {4}${start} .*`, 'm').exec(page)?.[0] ?? 'false');
  const inApplication = (script: string) => namespace.kubectl('exec', 'trainer', '--', 'sh', '-ec', script);
  const logOfJob = async () =>
    namespace.kubectl('logs', `job/${await namespace.field('configmap/copyset-setup', '.data.job')}`);

  async function upgrade(given: object): Promise<string> {
    await namespace.install('copyset', given);
    return logOfJob();
  }

  test('one installation ends with a safe site, and a Secret with which an application works over TLS', async () => {
    await upgrade(values);
    const spec = example('containers');
    const image = await namespace.field('pod/copyset-0', '.spec.containers[0].image');
    Object.assign(spec.containers[0], { image, command: ['sleep', 'infinity'] });
    await namespace.apply({ apiVersion: 'v1', kind: 'Pod', metadata: { name: 'trainer' }, spec });
    await namespace.kubectl('wait', '--for=condition=Ready', 'pod/trainer', '--timeout=2m');
    await inApplication('echo weights > /tmp/file; copyset cp /tmp/file s3://runs/file; copyset ls s3://models');
    await expect(inApplication('copyset cp /tmp/file s3://models/file')).rejects.toThrow('do not allow s3:PutObject');

    const log = await runFromPage('kubectl logs');
    expect(log).toContain('Changed: copyset role create notebooks');
    for (const name of ['keys', 'key-trainer', 'fleet'])
      for (const [field, text] of Object.entries(await namespace.readSecret(`copyset-${name}`)))
        if (/secret|token|siteKey/i.test(field)) expect(log).not.toContain(text);
    await namespace.expectHealthy('copyset');
    expect(await runFromPage('helm test')).toContain('Writes continue if any one node fails.');
  });

  test('the same values change nothing', async () => {
    expect(await upgrade(values)).not.toContain('Changed');
  });

  test('a job replaces Secrets that were lost or never stored, and restores the site key', async () => {
    const keys = await namespace.readSecret('copyset-keys');
    await namespace.kubectl('delete', 'secrets', 'copyset-keys', 'copyset-fleet', 'copyset-key-trainer');
    const log = await upgrade({ ...base, fleet, keys: { trainer: { write: ['models', 'runs'] } } });
    expect(await namespace.readSecret('copyset-keys')).toEqual(keys);
    expect(await namespace.readSecret('copyset-fleet')).toHaveProperty('token');
    expect(log).toContain('An older key of trainer remains');
    // The application still has the older key, which has got the new rights too.
    await inApplication('copyset cp /tmp/file s3://models/file');
  });

  test('removed values delete nothing, but their keys are disabled', async () => {
    const log = await upgrade(base);
    expect(log).not.toMatch(/^Changed: (?!.*--disable$)/m);
    await expect(inApplication('copyset cat s3://runs/file')).rejects.toThrow(/access key/i);
    expect(await namespace.copyset('copyset-0', 'role', 'ls')).toContain('"state":"disabled"');
    expect(await namespace.copyset('copyset-0', 'bucket', 'ls')).toContain('"runs"');
  });

  test('a change that needs --force fails the upgrade, and the other changes take effect', async () => {
    const changes = 'buckets.models.copies=1,buckets.runs.copies=4,buckets.runs.quota=none';
    const flags = ['--reuse-values', '--set', changes, '--wait', '--wait-for-jobs', '--timeout=90s'];
    await expect(namespace.run('helm', 'upgrade', 'copyset', chart, ...flags)).rejects.toThrow('copyset-setup-');
    await namespace.kubectl('wait', '--for=condition=Failed', 'job', jobs);
    expect(await logOfJob()).toMatch(/buckets\.models: .*--force/s);
    const lines = (await namespace.copyset('copyset-0', 'bucket', 'ls')).trim().split('\n');
    expect(lines.map((line) => JSON.parse(line))).toMatchObject([{ copies: 3 }, { copies: 4 }]);
    expect(lines.join()).not.toContain('quotaBytes');
  });

  test('`helm test` fails while values are not applied, and if a volume is lost', async () => {
    const failure = async () => {
      await expect(runFromPage('helm test')).rejects.toThrow('copyset-test');
      return namespace.kubectl('logs', 'copyset-test');
    };
    expect(await failure()).toContain('The values are not applied');
    await upgrade(base);
    await namespace.kubectl('exec', 'copyset-1', '--', 'mv', '/volumes/v1/copyset', '/volumes/v1/lost');
    await expect.poll(failure, patiently).toMatch(/says: .*volume/is);
  });
});
