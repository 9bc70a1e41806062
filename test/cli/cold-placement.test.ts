/** The commands that set, show and preserve a cold placement. */
import { randomBytes } from 'node:crypto';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { LifecycleRule, S3 } from '@aws-sdk/client-s3';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { KiB } from '../../src/base/units.ts';
import { TestSite } from '../support/joined-sites.ts';
import { runWithText } from '../support/run-command.ts';

let site: TestSite;
let s3: S3;

beforeAll(async () => {
  site = await TestSite.start('a', { volumes: 3 });
  s3 = site.client();
});
afterAll(() => site[Symbol.asyncDispose]());

/** Returns all that a terminal would show. */
async function run(line: string): Promise<string> {
  const environment = {
    AWS_ACCESS_KEY_ID: undefined,
    AWS_SECRET_ACCESS_KEY: undefined,
    XDG_STATE_HOME: site.directory,
  };
  const { out, err } = await runWithText([...line.split(' '), '--dir', site.directory], environment);
  return out + err;
}

async function createCold(Bucket: string): Promise<string> {
  await s3.createBucket({ Bucket });
  return await run(`bucket placement ${Bucket} --copies 3 --cold`);
}

const put = (Bucket: string, Key: string, kib: number, StorageClass?: 'STANDARD_IA') =>
  s3.putObject({ Bucket, Key, Body: randomBytes(kib * KiB), StorageClass });
const classOf = async (Bucket: string, Key: string) => (await s3.headObject({ Bucket, Key })).StorageClass;
const rule: LifecycleRule = {
  ID: 'aging',
  Status: 'Enabled',
  Filter: { Prefix: '' },
  Expiration: { Days: 90 },
  Transitions: [{ Days: 30, StorageClass: 'STANDARD_IA' }],
};
const putRules = (Bucket: string, ...Rules: LifecycleRule[]) =>
  s3.putBucketLifecycleConfiguration({ Bucket, LifecycleConfiguration: { Rules } });

test('a cold placement is set, shown with its bytes, kept by mv, and removed', async () => {
  expect(await createCold('shown')).toContain('has a cold placement');
  await put('shown', 'hot', 200);
  await put('shown', 'cold ä', 300, 'STANDARD_IA');
  await put('shown', 'old', 100, 'STANDARD_IA');
  expect(await run('bucket placement shown')).toMatch(/COLD PLACEMENT +ORDINARY +COLD\n.* 3 +any +200 KiB +400 KiB\n/);
  expect(await run('du s3://shown')).toMatch(/STANDARD +STANDARD_IA .*\n +3 +600 KiB +200 KiB +400 KiB/);
  await run('mv s3://shown/old s3://shown/moved');
  expect(await classOf('shown', 'moved')).toBe('STANDARD_IA');
  expect(await run('bucket placement shown none')).toContain('add --cold');
  expect(await run('bucket placement shown none --cold --force')).toContain('has no cold placement');
  expect(await run('bucket placement shown')).not.toContain('COLD');
});

test('moves are previewed, and status counts them', async () => {
  await createCold('aging');
  await put('aging', 'data', 200);
  await putRules('aging', rule);
  expect(await run('lifecycle explain s3://aging --within 40d')).toMatch(
    /moves objects to the cold placement +1 +200 KiB/,
  );
  await putRules('aging', { ...rule, Transitions: [{ Days: 0, StorageClass: 'STANDARD_IA' }] });
  await expect.poll(() => run('status'), { timeout: 30_000 }).toContain('1 sent to the cold placement (200 KiB)');
});

test('a checkpoint rule needs a cold placement, and shows what it sends there', async () => {
  await s3.createBucket({ Bucket: 'runs' });
  for (const step of [1, 2]) {
    await put('runs', `a/${step}`, 1);
    await run(`checkpoint commit s3://runs/a/${step} --step ${step}`);
  }
  expect(await run('checkpoint rule s3://runs/*/ --cold')).toContain('copyset bucket placement runs');
  await run('bucket placement runs --copies 3 --cold');
  expect(await run('checkpoint rule s3://runs/*/ --cold --yes')).toContain('For the cold placement: 1 checkpoint.');
  expect(await run('checkpoint rule s3://runs')).toContain('all but the newest');
  expect(await run('checkpoint ls s3://runs/a')).toMatch(/a\/2 .* keep: .*\n.*a\/1 .* keep cold: /);
});

test('an import copies transitions once the bucket has a cold placement, and an export never does', async () => {
  const { accessKeyId, secretAccessKey } = site.server.credentials;
  const keys = join(site.directory, 'source-keys');
  await writeFile(keys, `aws_access_key_id = ${accessKeyId}\naws_secret_access_key = ${secretAccessKey}\n`);
  const copy = (verb: string, to: string, end: string) =>
    run(`${verb} s3://source s3://${to} --${end}-endpoint ${site.server.endpoint} --${end}-credentials ${keys}`);
  const rulesOf = async (Bucket: string) => (await s3.getBucketLifecycleConfiguration({ Bucket })).Rules;
  await createCold('source');
  await put('source', 'cold', 1, 'STANDARD_IA');
  await putRules('source', rule);

  expect(await copy('import', 'imported', 'from')).toContain('copyset bucket placement imported');
  expect(await rulesOf('imported')).toEqual([{ ...rule, Transitions: undefined }]);
  await run('bucket placement imported --copies 3 --cold');
  expect(await copy('import', 'imported', 'from')).not.toContain('transitions');
  expect(await rulesOf('imported')).toEqual([rule]);

  await createCold('exported');
  expect(await copy('export', 'exported', 'to')).toContain('an export adds no transitions');
  expect(await rulesOf('exported')).toEqual([{ ...rule, Transitions: undefined }]);
  expect(await classOf('exported', 'cold')).toBeUndefined();
});
