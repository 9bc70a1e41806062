/** Follows the page on lifecycle rules with the AWS CLI, on a server with data threads. */
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { S3Client } from '../../../support/client.ts';
import { startDev } from '../../../support/dev-process.ts';
import { runWithText } from '../../../support/run-command.ts';
import { awsEnvironment, pythonTool, run } from './python-tool.ts';
import { describeClient } from './support/presence.ts';

const page = await readFile(new URL('../../../../docs/operating/lifecycle.md', import.meta.url), 'utf8');
const example = /```json\n(.*?)```/s.exec(page)?.[1] ?? '';

describeClient('awscli', await pythonTool('awscli'), ({ python }) => {
  test('rules are explained, set, read back and applied', async () => {
    const folder = await mkdtemp(join(tmpdir(), 'copyset-lifecycle-'));
    const [dir, file] = [join(folder, 'store'), join(folder, 'rules.json')];
    const dev = await startDev(dir, '--threads', '1');
    onTestFinished(() => dev.end().then(() => rm(folder, { recursive: true })));
    const aws = (...args: readonly string[]) =>
      run(python, ['-m', 'awscli', 's3api', ...args, '--bucket', 'runs'], awsEnvironment(dev.ready));
    const copyset = (...args: readonly string[]) => runWithText([...args, '--dir', dir]);
    const explain = (...args: readonly string[]) => copyset('lifecycle', 'explain', 's3://runs', ...args);
    using client = new S3Client(dev.ready);
    await client.createBucket('runs');
    for (const key of ['checkpoints/1', 'scratch/1']) await client.put('runs', key, new Uint8Array(5));

    expect(await explain()).toMatchObject({ code: 2, err: expect.stringContaining('no lifecycle rules') });
    await writeFile(file, example.replace('"Days": 30', '"Days": 0'));
    expect(await explain(file)).toMatchObject({ code: 2, err: expect.stringContaining("'Days' must be") });
    await writeFile(file, example);
    expect((await explain(file)).err).toContain('2 versions checked. Nothing is due');
    expect((await explain(file, '--within', '60d')).out).toMatch(
      /delete +5 B +checkpoints\/1\n.*deletes objects +1 +5 B/s,
    );

    const { Rules } = JSON.parse(example) as { Rules: object[] };
    const Filter = { And: { Prefix: 'scratch/', ObjectSizeLessThan: 10 } };
    Rules.push({ ID: 'scratch', Status: 'Enabled', Filter, Expiration: { Date: '2020-01-01T00:00:00.000Z' } });
    await writeFile(file, JSON.stringify({ Rules }));
    expect(JSON.parse((await explain(file, '--json')).out)).toMatchObject({ key: 'scratch/1', action: 'delete' });
    expect(await client.get('runs', 'scratch/1')).toBeDefined();
    const set = await aws('put-bucket-lifecycle-configuration', '--lifecycle-configuration', `file://${file}`);
    expect(set).toMatchObject({ code: 0, err: '' });
    expect(JSON.parse((await aws('get-bucket-lifecycle-configuration')).out)).toMatchObject({ Rules });
    const status = async () => (await copyset('status')).out;
    await expect
      .poll(status, { timeout: 60_000, interval: 500 })
      .toMatch(/runs: last pass .* 1 expired \(5 B deleted\)/);
    expect(await client.get('runs', 'scratch/1')).toBeUndefined();
    expect((await aws('head-object', '--key', 'checkpoints/1')).out).toContain('rule-id=\\"checkpoints\\"');
    const metrics = await (await fetch(`${dev.ready.metrics}/metrics`)).text();
    expect(metrics).toContain('copyset_lifecycle_expired_total{kind="current"} 1');
  });
});
