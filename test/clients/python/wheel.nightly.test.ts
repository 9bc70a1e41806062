/** Installs the wheel into an empty environment, and runs the examples of docs/python.md and the package's tests. */
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { awsEnvironment, installUv } from '../../api/s3/stock-clients/python-tool.ts';
import { describeClient, output } from '../../api/s3/stock-clients/support/presence.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { testCertificate } from '../../support/test-certificate.ts';
import { buildWheel, pythonProject, uv } from './wheel.ts';

let folder: string;

function install(...packages: readonly string[]): Promise<string> {
  return uv('pip', 'install', '--python', join(folder, 'env'), ...packages);
}

function python(args: readonly string[], env: NodeJS.ProcessEnv): Promise<string> {
  return output('sh', ['-c', 'cd "$0" && exec "$@"', pythonProject, join(folder, 'env/bin/python'), ...args], env);
}

function environmentOf({ server }: TestSite): NodeJS.ProcessEnv {
  return awsEnvironment({ endpoint: server.endpoint, ...server.credentials });
}

describeClient('the Python package', await installUv(), () => {
  beforeAll(async () => {
    folder = await mkdtemp(join(tmpdir(), 'copyset-wheel-'));
    await uv('venv', join(folder, 'env'));
    await install(await buildWheel(folder));
  });
  afterAll(() => rm(folder, { recursive: true }));

  test('the examples of the manual need nothing but the wheel', async () => {
    await using site = await TestSite.start('a');
    for (const bucket of ['runs', 'results']) await site.admin.createBucket({ bucket });
    await site.client().putObject({ Bucket: 'runs', Key: 'large/step-7/.metadata', Body: 'done' });
    const page = await readFile(join(pythonProject, '../docs/python.md'), 'utf8');
    const examples = [...page.matchAll(/^```python\n(.*?)^```$/gms)].map(([, code]) => code);
    expect((await python(['-c', examples.join('\n')], environmentOf(site))).trim().split('\n')).toEqual([
      'Resume from s3://runs/large/step-7/',
      expect.stringMatching(/^The fencing token is \d+$/),
      "b'101 2023 102'",
    ]);
  });

  test('its tests pass over TLS', async () => {
    const [tlsCert, tlsKey] = [join(folder, 'cert.pem'), join(folder, 'key.pem')];
    await writeFile(tlsCert, testCertificate.cert);
    await writeFile(tlsKey, testCertificate.key);
    await using site = await TestSite.start('a', { tlsCert, tlsKey });
    await install('pytest');
    const args = ['-m', 'pytest', '-p', 'no:cacheprovider', '--tb=short'];
    expect(await python(args, { ...environmentOf(site), AWS_CA_BUNDLE: tlsCert })).toMatch(/= \d+ passed/);
  });

  test('ruff and mypy accept it', async () => {
    await install('--group', 'dev');
    for (const check of ['ruff check', 'ruff format --check', 'mypy'])
      await python(['-m', ...check.split(' '), '--cache-dir', join(folder, 'cache')], {});
  });
});
