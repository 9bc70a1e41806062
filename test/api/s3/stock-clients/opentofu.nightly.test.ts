/** The first run installs OpenTofu and its AWS provider, which take 1.4 GB. The timeout allows for that. */
import { copyFile, mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { programsOf } from '../../../project/deploy/conda.ts';
import { S3Client } from '../../../support/client.ts';
import { startDev } from '../../../support/dev-process.ts';
import { awsEnvironment } from './python-tool.ts';
import { output } from './support/presence.ts';

const name =
  'OpenTofu manages a bucket with encryption, lifecycle rules and object lock, and keeps its state encrypted';

test(name, { timeout: 1_200_000 }, async ({ skip }) => {
  const programs = await programsOf('opentofu', ['opentofu=1.11', 'terraform-provider-aws=6.46']);
  if ('missing' in programs) return skip(programs.missing);
  const folder = await mkdtemp(join(tmpdir(), 'copyset-opentofu-'));
  onTestFinished(() => rm(folder, { recursive: true, force: true }));
  await copyFile(new URL('programs/opentofu/main.tf', import.meta.url), join(folder, 'main.tf'));
  await using dev = await startDev(join(folder, 'store'));
  using client = new S3Client(dev.ready);
  const environment = { ...awsEnvironment(dev.ready), HOME: folder, TF_CLI_ARGS: '-no-color' };
  const tofu = (...args: readonly string[]) =>
    output(join(programs.bin, 'tofu'), [`-chdir=${folder}`, ...args], environment);
  const head = (target: string) => client.ask({ method: 'HEAD', target });
  const isEncrypted = { 'x-amz-server-side-encryption': 'AES256' };

  await client.ask({ method: 'PUT', target: '/state' });
  await tofu('init', `-plugin-dir=${join(programs.bin, '../plugins')}`);
  expect(await tofu('apply', '-auto-approve')).toContain('5 added');
  expect(await tofu('plan', '-detailed-exitcode')).toContain('No changes');
  expect((await head('/state/releases.tfstate')).headers).toMatchObject(isEncrypted);
  expect((await head('/releases/LICENSE')).headers).toMatchObject({
    ...isEncrypted,
    'x-amz-object-lock-mode': 'GOVERNANCE',
    'x-amz-object-lock-legal-hold': 'ON',
  });
  await tofu('destroy', '-auto-approve');
  expect((await head('/releases')).status).toBe(404);
});
