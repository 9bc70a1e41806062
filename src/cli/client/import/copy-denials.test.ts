/** Objects are not copied out of the protection of a `Deny`. */
import { afterEach, beforeEach, expect, test } from 'vitest';
import { CommandSandbox } from '../../../../test/support/command-sandbox.ts';

let source: CommandSandbox;
let target: CommandSandbox;

const policyOf = (Resource: string) =>
  JSON.stringify({ Statement: [{ Effect: 'Deny', Principal: '*', Action: 's3:DeleteObject', Resource }] });
const policy = policyOf('arn:aws:s3:::bucket/home/hr/*');
const setPolicy = ({ client }: CommandSandbox, text?: string) => client.putBucketSetting('bucket', 'policy', text);
const refused = { code: 3, err: expect.stringContaining('has a Deny') };

beforeEach(async () => {
  [source, target] = await Promise.all([CommandSandbox.start(), CommandSandbox.start()]);
  await source.putObjects({ 'hr/pay': 'secret', 'open/a': 'a' });
  await setPolicy(source, policy);
});

afterEach(async () => {
  for (const box of [source, target]) await box[Symbol.asyncDispose]();
});

async function runImport(from: string, to = from, ...flags: readonly string[]) {
  const ends = ['--from-endpoint', source.proxy.endpoint, '--from-credentials', await source.credentialsFile()];
  return target.run('import', from, to, ...ends, ...flags);
}

test('a bucket that keeps its own settings gets no objects until it has the Deny', async () => {
  await target.putObjects({ trial: '' });
  expect(await runImport('s3://bucket')).toMatchObject(refused);
  expect(await target.objects()).toEqual({ trial: '' });
  await setPolicy(target, policy.replace('[', `[${policyOf('arn:aws:s3:::bucket/other/*').slice(14, -2)},`));
  expect(await runImport('s3://bucket')).toMatchObject({ code: 0, last: { copied: 2 } });
});

test('a target that refuses the policy gets no objects, until --force accepts that', async () => {
  target.proxy.decide = (asked) => (asked.method === 'PUT' && asked.target.includes('?policy') ? 'deny' : undefined);
  expect(await runImport('s3://bucket')).toMatchObject(refused);
  expect(await target.objects()).toEqual({});
  expect(await runImport('s3://bucket', undefined, '--force')).toMatchObject({ code: 0, last: { copied: 2 } });
  expect((await runImport('s3://bucket')).code).toBe(0);
});

test('a prefix is refused if a Deny covers it, and a trial does not cost the bucket its policy', async () => {
  expect(await runImport(source.url('hr/'))).toMatchObject(refused);
  expect(await runImport(source.url('open/'))).toMatchObject({ code: 0, last: { copied: 1 } });
  expect(await runImport('s3://bucket')).toMatchObject({ code: 0, last: { settings: [{ result: 'copied' }] } });
  expect((await runImport(source.url('hr/'))).code).toBe(0);
  expect(await runImport(source.url('hr/'), target.url('elsewhere/'))).toMatchObject(refused);
});

test('an equal Deny protects another folder if it covers all of that folder', async () => {
  const runMove = (folder: string) => runImport(source.url('hr/'), target.url(folder));
  const refusedWith = (hint: string) => ({ code: 3, err: expect.stringContaining(`\n  ${hint}`) });
  const wide = policyOf('arn:aws:s3:::bucket/home/*');
  await setPolicy(source, wide);
  expect(await runMove('in/')).toMatchObject(refusedWith("add it to the target's policy"));
  await setPolicy(target, wide);
  expect(await runMove('in/')).toMatchObject({ code: 0, last: { copied: 1 } });
  expect(await runImport(source.url('hr/'), 's3://bucket/outside/')).toMatchObject(refused);

  const Condition = { StringLike: { 's3:prefix': 'home/hr/*' } };
  const listing = { Effect: 'Deny', Principal: '*', Action: 's3:ListBucketVersions', Resource: 'arn:aws:s3:::bucket' };
  for (const narrow of [policy, JSON.stringify({ Statement: [{ ...listing, Condition }] })]) {
    for (const box of [source, target]) await setPolicy(box, narrow);
    expect(await runMove('other/')).toMatchObject(refusedWith('write one for that folder'));
  }
});

test('the refusal of one of all buckets has its remedy', async () => {
  await target.putObjects({ trial: '' });
  const ends = ['--from-endpoint', source.proxy.endpoint, '--from-credentials', await source.credentialsFile()];
  const error = { message: expect.stringMatching(/has a Deny.*add it to the target's policy/) };
  expect(await target.run('import', '--all-buckets', ...ends)).toMatchObject({ code: 3, last: { error } });
});

test.each(['s3://bucket/home/hr/', 's3://bucket'])(
  'the report of %s names a policy that it cannot read',
  async (url) => {
    source.proxy.decide = (asked) => (asked.target.includes('?policy') ? 'deny' : undefined);
    const { code, last } = await runImport(url);
    expect(code).toBe(0);
    expect(last.settings).toContainEqual(expect.objectContaining({ setting: 'Deny statements', result: 'not copied' }));
  },
);

test('a Deny that was removed in the target stays removed, but a new one stops the import', async () => {
  await runImport('s3://bucket');
  await setPolicy(target);
  expect((await runImport('s3://bucket')).code).toBe(0);
  await setPolicy(source, policyOf('arn:aws:s3:::bucket/*'));
  expect(await runImport('s3://bucket')).toMatchObject(refused);
});

test("MinIO's Deny concerns only strangers, whom a bucket without a policy refuses anyway", async () => {
  source.proxy.changeHeaders = () => ({ server: 'MinIO' });
  expect((await runImport(source.url('hr/'))).code).toBe(0);
  await setPolicy(target, policyOf('arn:aws:s3:::bucket/*').replace('Deny', 'Allow'));
  expect(await runImport(source.url('hr/'))).toMatchObject(refused);
});
