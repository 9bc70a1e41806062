/**
 * Installs the wheel into empty environments of the oldest and the newest Python, and runs the examples of
 * docs/python.md and the package's tests.
 */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { minio, serviceKey, startS3Service } from '../../../tools/engines/s3-services.ts';
import { awsEnvironment, installUv } from '../../api/s3/stock-clients/python-tool.ts';
import { describeClient, output } from '../../api/s3/stock-clients/support/presence.ts';
import { programsOf } from '../../project/deploy/conda.ts';
import { manualExamples, startManualStore, startTlsStore } from './manual.ts';
import { buildWheel, pythonProject, uv } from './wheel.ts';

const program = await installUv();
let folder: string;

function install(...packages: readonly string[]): Promise<string> {
  return uv('pip', 'install', '--python', join(folder, 'env'), ...packages);
}

function python(args: readonly string[], env: NodeJS.ProcessEnv): Promise<string> {
  return output('sh', ['-c', 'cd "$0" && exec "$@"', pythonProject, join(folder, 'env/bin/python'), ...args], env);
}

/** Gives the tests of the enclosing suite a new environment with the wheel. */
function installWheel(...options: readonly string[]): void {
  beforeAll(async () => {
    folder = await mkdtemp(join(tmpdir(), 'copyset-wheel-'));
    await uv('venv', ...options, join(folder, 'env'));
    await install(await buildWheel(folder));
  });
  afterAll(() => rm(folder, { recursive: true }));
}

for (const version of ['3.12', '3.15']) {
  const interpreter = 'missing' in program ? program : await programsOf(`python-${version}`, [`python=${version}`]);
  describeClient(`the Python package on Python ${version}`, interpreter, ({ bin }) => {
    installWheel('--python', join(bin, 'python'));

    test('the examples of the manual need nothing but the wheel', async () => {
      await using store = await startManualStore();
      const examples = manualExamples.filter((code) => !code.includes('copyset.torch'));
      expect((await python(['-c', examples.join('\n')], store.env)).trim().split('\n')).toEqual([
        'Resume from s3://runs/large/step-7/',
        "[b'woof', b'meow']",
        expect.stringMatching(/^The fencing token is \d+$/),
        "b'101 2023 102'",
      ]);
    });

    test('its tests pass over TLS', async () => {
      await using store = await startTlsStore(folder);
      await install('pytest');
      const args = ['-m', 'pytest', '-p', 'no:cacheprovider', '--tb=short'];
      expect(await python(args, store.env)).toMatch(/= \d+ passed/);
    });
  });
}

describeClient('the source of the Python package', program, () => {
  installWheel();

  test('ruff and mypy accept it', async () => {
    await install('--group', 'dev');
    for (const check of ['ruff check', 'ruff format --check', 'mypy'])
      await python(['-m', ...check.split(' '), '--cache-dir', join(folder, 'cache')], {});
  });
});

const minioPrograms = 'missing' in program ? program : await programsOf('minio', [minio.condaPackage]);
describeClient('the Python package with MinIO', minioPrograms, ({ bin }) => {
  installWheel();

  test('get_many needs no batches', async () => {
    const service = await startS3Service(minio, bin);
    const script = `
import botocore.session, copyset
s3 = botocore.session.Session().create_client("s3")
s3.create_bucket(Bucket="data")
for key in "ab":
    s3.put_object(Bucket="data", Key=key, Body=key)
print(copyset.get_many(f"s3://data/{key}" for key in "bab"))`;
    try {
      const env = awsEnvironment({ endpoint: service.endpoint, ...serviceKey });
      expect(await python(['-c', script], env)).toBe("[b'b', b'a', b'b']\n");
    } finally {
      await service.stop();
    }
  });
});
