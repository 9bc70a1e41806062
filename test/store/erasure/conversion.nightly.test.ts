import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';
import { S3 } from '@aws-sdk/client-s3';
import { describe, expect, test } from 'vitest';
import { MiB } from '../../../src/base/units.ts';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import { type DevProcess, startDev } from '../../support/dev-process.ts';
import { runHere } from '../../support/run-command.ts';
import { sized } from '../../support/size.ts';
import { withFolder } from '../disks/with-folder.ts';
import { allocatedBytes, checkFiles, syncFiles, whySkipped, writeFiles } from './stock-tools.ts';

/** The conversion must take long enough to be killed before its end. */
const dataBytes = sized({ sample: 96, full: 1024 }) * MiB;
const patiently = { timeout: sized({ sample: 120_000, full: 600_000 }), interval: 1_000 };
const Bucket = 'models';
/** Downloads that have begun need the old blocks for a moment. */
const flags = ['--volumes', '6', '--collect-period', '1s', '--keep-deleted', `${sized({ sample: 8, full: 20 })}s`];
const steps = [
  { change: ['--erasure', '4+2'], erasure: '4+2', space: 1.5 },
  { change: ['--copies', '3'], erasure: undefined, space: 3 },
];

function clientOf({ ready: { endpoint, accessKeyId, secretAccessKey } }: DevProcess): S3 {
  return new S3({ endpoint, region: 'us-east-1', forcePathStyle: true, credentials: { accessKeyId, secretAccessKey } });
}

async function fill(dev: DevProcess, files: string): Promise<void> {
  const s3 = clientOf(dev);
  await s3.createBucket({ Bucket, ObjectLockEnabledForBucket: true });
  const Rule = { DefaultRetention: { Mode: 'COMPLIANCE', Days: 1 } } as const;
  await s3.putObjectLockConfiguration({ Bucket, ObjectLockConfiguration: { ObjectLockEnabled: 'Enabled', Rule } });
  const Rules = [{ ApplyServerSideEncryptionByDefault: { SSEAlgorithm: 'AES256' } } as const];
  await s3.putBucketEncryption({ Bucket, ServerSideEncryptionConfiguration: { Rules } });
  const Body = (await readFile(join(files, 'file-0'))).subarray(1, 200_000);
  for (const Key of ['file-0', 'deleted']) await s3.putObject({ Bucket, Key, Body, ObjectLockLegalHoldStatus: 'ON' });
  await s3.deleteObject({ Bucket, Key: 'deleted' });
  await syncFiles(dev.ready, files, Bucket);
}

/** Everything that a client sees, except the content of current versions, which rclone checks. */
async function stateOf(dev: DevProcess) {
  const s3 = clientOf(dev);
  const { Versions = [], DeleteMarkers } = await s3.listObjectVersions({ Bucket });
  const versions = Versions.map(async ({ Key = '', VersionId, IsLatest }) => {
    const { $metadata: _, ...head } = await s3.headObject({ Bucket, Key, VersionId });
    const old = IsLatest ? undefined : await s3.getObject({ Bucket, Key, VersionId });
    return { ...head, Key, content: await old?.Body?.transformToString('base64') };
  });
  return { versions: await Promise.all(versions), DeleteMarkers };
}

/** Lets rclone check the bucket again and again until the work has ended. */
async function whileChecking(
  dev: DevProcess,
  files: string,
  pauseMs: number,
  work: () => Promise<unknown>,
): Promise<void> {
  let isWorking = true;
  const check = async () => {
    while (isWorking) {
      await checkFiles(dev.ready, files, Bucket);
      if (isWorking) await wait(pauseMs);
    }
  };
  const working = work().finally(() => {
    isWorking = false;
  });
  await Promise.all([working, check()]);
}

/** Starts a conversion, and kills the server when it has converted some objects and rclone is reading. */
async function killDuring(dev: DevProcess, files: string, command: readonly string[]): Promise<void> {
  let isKilled = false;
  const following = runHere(...command);
  const done = async () => (await dev.status()).jobs.find(({ kind }) => kind === 'move')?.done ?? 0;
  await whileChecking(dev, files, 0, async () => {
    await expect.poll(done, { ...patiently, interval: 25 }).toBeGreaterThan(dataBytes / 8);
    isKilled = true;
    await dev.end('SIGKILL');
  }).catch((error: unknown) => (isKilled ? dev.end('SIGKILL') : Promise.reject(error)));
  expect((await following).code, 'the exit code of the interrupted command').not.toBe(0);
}

describe.skipIf(whySkipped)(`a conversion${whySkipped ? `, skipped: ${whySkipped}` : ''}`, () => {
  test('keeps versions, locks and encryption in both directions despite kills, and frees the old space', () =>
    withFolder(async (folder) => {
      const [files, store] = [join(folder, 'files'), join(folder, 'store')];
      await writeFiles(files, dataBytes);
      await using stack = new AsyncDisposableStack();
      let dev = stack.use(await startDev(store, ...flags));
      await fill(dev, files);
      const before = await stateOf(dev);
      for (const version of before.versions)
        expect(version).toMatchObject({ ServerSideEncryption: 'AES256', ObjectLockMode: 'COMPLIANCE' });
      const bytes = before.versions.reduce((sum, { ContentLength = 0 }) => sum + ContentLength, 0);
      const codes = async () => {
        const blocks = before.versions.map(({ Key: key, VersionId: versionId }) =>
          Array.fromAsync(connectAdmin(store).objectLocations({ bucket: Bucket, key, versionId })),
        );
        return new Set((await Promise.all(blocks)).flat().map(({ placement }) => placement.erasure));
      };
      const live = async () => (await dev.status()).volumes.reduce((sum, { liveBytes }) => sum + liveBytes, 0) / bytes;
      const onDisk = async () => (await allocatedBytes(store)) / bytes;

      for (const { change, erasure, space } of steps) {
        await killDuring(dev, files, ['bucket', 'placement', Bucket, ...change, '--dir', store]);
        dev = stack.use(await startDev(store, ...flags));
        await whileChecking(dev, files, 2_000, () => expect.poll(codes, patiently).toEqual(new Set([erasure])));
        await expect.poll(live, patiently).toBeCloseTo(space, 1);
        // An idle volume keeps a segment of which less than a quarter is garbage. The journals take space, too.
        await expect.poll(onDisk, patiently).toBeLessThan((space * 4) / 3 + (6 * 16 * 2 ** 20) / bytes);
        await checkFiles(dev.ready, files, Bucket);
        console.log(`After ${change.join(' ')}, the store takes ${(await onDisk()).toFixed(2)} times its data.`);
        expect(await stateOf(dev)).toEqual(before);
        for (const { Key, VersionId } of before.versions)
          await expect(clientOf(dev).deleteObject({ Bucket, Key, VersionId })).rejects.toMatchObject({
            name: 'AccessDenied',
          });
      }
    }));
});
