import { gzipSync } from 'node:zlib';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { CommandSandbox } from '../../../../test/support/command-sandbox.ts';
import { runWithText } from '../../../../test/support/run-command.ts';
import type { Asked } from '../../../../test/support/unruly-proxy.ts';
import { MiB } from '../../../base/units.ts';
import { setVersioning } from '../import/s3-objects.ts';
import { reportOf } from './report.ts';

const small = ['--checkpoint-bytes', '1MiB', '--samples', '3', '--sample-bytes', '1KiB'];
const onObjects = ['ListBucket', 'GetObject', 'PutObject', 'DeleteObject', 'AbortMultipartUpload'];
/** The second object looks like one of another run. */
const others = { mine: 'one', 'copyset-bench-abcdefghijklmnop/shard-0': 'two' };

let box: CommandSandbox;
let atStart: readonly string[];

beforeEach(async () => {
  box = await CommandSandbox.start();
  await box.putObjects(others);
  atStart = await contents();
});

afterEach(() => box[Symbol.asyncDispose]());

const bench = (...args: readonly string[]) => box.run('bench', box.url(), ...small, ...args);
const isPart = ({ target }: Asked) => target.includes('partNumber=');
const isRead = ({ method, target }: Asked) => method === 'GET' && /\/(shard|sample)-/.test(target);
const writes = () => box.proxy.asked.filter(({ method }) => method === 'PUT' || method === 'POST');
const pathOf = ({ target }: Asked) => ({ bucket: 'bucket', key: target.slice('/bucket/'.length) });

/** The keys of all versions, delete markers and open uploads. */
async function contents(): Promise<readonly string[]> {
  const versions = (await Array.fromAsync(box.client.listVersions('bucket'))).flatMap(({ objects }) => objects);
  const uploads = (await Array.fromAsync(box.client.listUploads('bucket'))).flat();
  return [...versions, ...uploads].map(({ key }) => key);
}

function beforeFirst(which: (asked: Asked) => boolean, act: (asked: Asked) => Promise<unknown>): void {
  let acting: Promise<unknown> | undefined;
  box.proxy.before = (asked) => {
    if (which(asked)) acting ??= act(asked);
    return acting;
  };
}

test.each([undefined, 'Enabled', 'Suspended'] as const)('a run leaves nothing, with versioning %s', async (state) => {
  if (state !== undefined) await setVersioning(box.client, 'bucket', state);
  const { code, err, last } = await bench();
  expect(code, err).toBe(0);
  expect(last.results).toMatchObject([MiB, 3072, MiB, MiB, 3072, 3072].map((bytes) => ({ bytes })));
  expect(await contents()).toEqual(atStart);
});

test('parts and ranges at odd offsets fit together', async () => {
  const { code, err, last } = await bench('--checkpoint-bytes', '33MiB', '--part-bytes', '5300001B');
  expect(code, err).toBe(0);
  expect(last.results).toMatchObject([8, 3, 8, 8, 3, 3].map((requests) => ({ requests })));
});

test('the report names no key, host, bucket or object', async () => {
  const { out } = await runWithText(['bench', box.url(), ...small], box.environment);
  expect(out).toMatch(/^save a checkpoint +\d/m);
  const { AWS_ACCESS_KEY_ID = '', AWS_SECRET_ACCESS_KEY = '' } = box.environment;
  const words = `${out} ${JSON.stringify((await bench()).last)}`;
  for (const secret of [AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, '127.0.0.1', 'home', 'copyset-bench-', 's3:'])
    expect(words).not.toContain(secret);
});

test('the data repeats neither within a run nor in the next one', async () => {
  const samples: Uint8Array[] = [];
  box.proxy.before = async (asked) => {
    if (asked.method === 'DELETE' && /\/(shard|sample)-/.test(asked.target))
      samples.push(await box.client.getBytes(pathOf(asked), { range: { from: 0, to: 1024 }, maxBytes: 1024 }));
  };
  await bench();
  await bench();
  expect(gzipSync(Buffer.concat(samples)).length).toBeGreaterThan(14 * 1024);
});

test('one wrong bit ends the run without a report', async () => {
  beforeFirst(isRead, async (asked) => {
    const bytes = Buffer.from(await box.client.getBytes(pathOf(asked), { maxBytes: MiB }));
    bytes.writeUInt8(bytes.readUInt8(bytes.length - 1) ^ 1, bytes.length - 1);
    await box.client.put(pathOf(asked), bytes);
  });
  expect(await bench()).toMatchObject({ code: 3, lines: [], err: expect.stringContaining('differs from what') });
  expect(await contents()).toEqual(atStart);
});

test('a narrow key needs --force only if it cannot read the versioning', async () => {
  await box.allowOnly(...onObjects);
  expect((await bench()).err).toContain('s3:GetBucketVersioning');
  expect(writes()).toEqual([]);
  expect((await bench('--force')).code).toBe(0);
  await box.usePolicy([
    { Effect: 'Allow', Action: ['s3:GetBucketVersioning', 's3:ListBucket'], Resource: 'arn:aws:s3:::bucket' },
    { Effect: 'Allow', Action: onObjects.slice(1).map((name) => `s3:${name}`), Resource: 'arn:aws:s3:::bucket/home/*' },
  ]);
  expect((await bench()).code).toBe(0);
  expect(await contents()).toEqual(atStart);
});

test('--force leaves only empty test objects if a narrow key cannot delete versions', async () => {
  await setVersioning(box.client, 'bucket', 'Enabled');
  await box.allowOnly(...onObjects);
  expect((await bench('--force')).err).toContain('--clean-up');
  expect((await contents()).filter((key) => !key.endsWith('/probe-0'))).toEqual(atStart);
});

test.each(['ListBucket', 'DeleteObject', 'AbortMultipartUpload'])('a key without %s writes nothing', async (name) => {
  await box.allowOnly(...onObjects.filter((each) => each !== name));
  expect((await bench('--force')).err).toContain(`lacks s3:${name}`);
  expect(writes()).toEqual([]);
});

test('a full store keeps no upload, even if the key may not list uploads', async () => {
  await box.allowOnly(...onObjects);
  box.proxy.next(1, 'full', isPart);
  expect((await bench('--force')).code).toBe(3);
  expect(await contents()).toEqual(atStart);
});

test('an upload whose id never arrived is aborted', async () => {
  box.proxy.next(1, 'lose', ({ method }) => method === 'POST');
  expect((await bench()).code).toBe(0);
  expect(await contents()).toEqual(atStart);
});

test('object lock is refused, even with --force', async () => {
  await setVersioning(box.client, 'bucket', 'Enabled');
  const lock = '<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>';
  await box.client.putBucketSetting('bucket', 'object-lock', lock);
  expect((await bench('--force')).err).toContain('has object lock');
  expect(writes()).toEqual([]);
});

test('a failed clean-up prints the command that repeats it, which deletes nothing else', async () => {
  await setVersioning(box.client, 'bucket', 'Enabled');
  box.proxy.decide = ({ method, target }) => (method === 'DELETE' && target.includes('shard') ? 'deny' : undefined);
  const { code, err } = await bench();
  expect(code).toBe(3);
  box.proxy.decide = () => undefined;
  const [, url = ''] = /`copyset bench (\S+) --clean-up`/.exec(err) ?? [];
  const foreign = `${url.slice('s3://bucket/'.length)}notes`;
  await box.client.put({ bucket: 'bucket', key: foreign }, Buffer.from('keep'));
  expect((await box.run('bench', box.url(), '--clean-up')).err).toContain('not the folder of a run');
  expect((await box.run('bench', url, '--clean-up')).code).toBe(0);
  expect((await contents()).toSorted()).toEqual([...atStart, foreign].toSorted());
});

test('the command that repeats a clean-up names the same store', async () => {
  box.proxy.decide = ({ method, target }) => (method === 'DELETE' && target.includes('shard') ? 'deny' : undefined);
  const { err } = await bench('--endpoint', box.proxy.endpoint);
  expect(err).toContain(`--clean-up --endpoint ${box.proxy.endpoint}\``);
});

test('--clean-up does not report success if the key cannot see the uploads of a killed run', async () => {
  const folder = 'copyset-bench-ponmlkjihgfedcba/';
  await box.client.createUpload({ bucket: 'bucket', key: `home/${folder}shard-0` });
  await box.allowOnly(...onObjects);
  const cleanUp = await box.run('bench', box.url(folder), '--clean-up');
  expect(cleanUp).toMatchObject({ code: 3, err: expect.stringContaining('s3:ListBucketMultipartUploads') });
});

test('the report names the steps in which the client was the limit', () => {
  const step = { bytes: 1, requests: 1, ms: 9000, bytesPerSecond: 1, medianMs: 1, p99Ms: 1, machineBusy: 0.2 };
  const { notes } = reportOf({
    endpoint: 'https://store.example',
    sizes: { checkpointBytes: 1, partBytes: 1, samples: 1, sampleBytes: 1, parallel: 1 },
    bucket: { hasVersions: false, isEncrypted: false, sites: 1 },
    statuses: [undefined, undefined],
    results: [
      { ...step, name: 'save', clientBusy: 0.4 },
      { ...step, name: 'load', clientBusy: 0.97 },
    ],
  });
  expect(notes).toEqual([expect.stringContaining('CPU was the limit in "load".'), expect.stringContaining('cache')]);
});
