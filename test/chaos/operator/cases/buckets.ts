/** The commands that create, change and delete buckets, and those that describe their contents. */

import { writeFile } from 'node:fs/promises';
import type { ShardPlan } from '../../../../src/cli/client/scheduling/shard-plan.ts';
import type { BucketStatus } from '../../../../src/contracts/admin/contract.ts';
import { supportedFormatLevel } from '../../../../src/contracts/storage/format-level.ts';
import { systemDisk } from '../../backends/backend.ts';
import { rootKey } from '../../deployment/deployment.ts';
import { dangerous, onlyInDrills, type Topic } from '../case.ts';
import { check, checkEqual, type Desk } from '../desk.ts';
import {
  below,
  checkFixture,
  listVersions,
  newBucketName,
  newContent,
  newFiles,
  newFixture,
  putFiles,
  sizeOf,
  someFiles,
} from '../fixtures.ts';

function creation(command: string) {
  return {
    'a new bucket, and an existing one': async (desk: Desk) => {
      const bucket = newBucketName(desk);
      await desk.change(`${command} s3://${bucket}`);
      const files = await putFiles(desk, bucket, someFiles());
      await desk.attempt(`${command} s3://${bucket}`);
      await checkFixture(desk, { bucket, files });
    },
  };
}

function removal(command: string) {
  return {
    'an empty bucket': dangerous(async (desk) => {
      const { bucket } = await newFixture(desk, {});
      await desk.change(`${command} s3://${bucket}`);
      checkEqual((await desk.ask('HEAD', bucket)).status, 404, 'the answer about the bucket');
    }),
    'a bucket with only an old version': async (desk: Desk) => {
      const { bucket, files } = await newFixture(desk, newFiles(['old']));
      await desk.refused(`${command} s3://${bucket}`, /empty|objects/);
      await desk.run(`bucket versioning ${bucket} on`);
      await desk.request('DELETE', `${bucket}/old`);
      await desk.refused(`${command} s3://${bucket}`, /empty|objects/);
      checkEqual((await desk.ask('GET', `${bucket}/old?versionId=null`)).body, files.old, 'the old version');
    },
  };
}

export const buckets: Topic = {
  drillsOn: ['server'],
  commands: {
    mb: creation('mb'),
    'bucket create': creation('bucket create'),
    rb: removal('rb'),
    'bucket rm': removal('bucket rm'),
    'bucket fork': {
      'a frozen copy of a bucket that changes': async (desk) => {
        const { bucket, files } = await newFixture(desk);
        const fork = newBucketName(desk);
        await desk.change(`bucket fork s3://${bucket} ${fork} --read-only`);
        await putFiles(desk, bucket, newFiles(Object.keys(files)));
        await desk.refused(`rm -r s3://${fork}/ --yes`, /read-only/);
        await checkFixture(desk, { bucket: fork, files });
      },
    },
    'bucket set': {
      'the size of blocks': async (desk) => {
        const { bucket } = await newFixture(desk, {});
        await desk.change(`bucket set ${bucket} --block-bytes 4MiB`);
        await putFiles(desk, bucket, newFiles(['large'], 1_100_000));
        checkEqual((await desk.rows(`object locations ${bucket}/large`)).length, 1, 'the number of blocks');
      },
      'a lower write quorum': onlyInDrills(async (desk) => {
        const { bucket } = await newFixture(desk, {}, { copies: 3, writeQuorum: 3 });
        const line = `bucket set ${bucket} --write-quorum 2`;
        await desk.refused(line, /--force/);
        checkEqual((await desk.value<{ writeQuorum: number }>(`${line} --force`)).writeQuorum, 2, 'the write quorum');
      }),
    },
    'bucket quota': {
      'a limit, and none': async (desk) => {
        const { bucket, files } = await newFixture(desk);
        await desk.change(`bucket quota ${bucket} ${sizeOf(files) + 1_000}B`);
        const { body } = await desk.ask('PUT', `${bucket}/more`, { body: newContent() });
        check(body.includes('QuotaExceeded'), 'the quota refuses a write');
        await desk.run(`bucket quota ${bucket} none`);
        await checkFixture(desk, {
          bucket,
          files: { ...files, ...(await putFiles(desk, bucket, newFiles(['more']))) },
        });
      },
    },
    'bucket versioning': {
      'on and off': async (desk) => {
        const { bucket } = await newFixture(desk, {});
        await desk.change(`bucket versioning ${bucket} on`);
        const body = newContent();
        const version = String((await desk.request('PUT', `${bucket}/a`, { body })).headers['x-amz-version-id']);
        await desk.change(`bucket versioning ${bucket} off`);
        await putFiles(desk, bucket, newFiles(['a']));
        checkEqual((await listVersions(desk, bucket))[0]?.versionId, 'null', 'the id of the newest version');
        checkEqual((await desk.ask('GET', `${bucket}/a?versionId=${version}`)).body, body, 'the old version');
      },
    },
    'bucket ls': {
      sizes: async (desk) => {
        const { bucket, files } = await newFixture(desk);
        const row = (await desk.rows<BucketStatus>('bucket ls')).find(({ name }) => name === bucket);
        checkEqual([row?.objects, row?.usedBytes], [4, sizeOf(files)], 'the objects and bytes');
      },
    },
    ls: {
      'a folder': async (desk) => {
        const { bucket } = await newFixture(desk);
        const rows = await desk.rows<{ key?: string; prefix?: string }>(`ls s3://${bucket}/a/`);
        checkEqual(rows.map(({ key, prefix }) => key ?? prefix ?? '').sort(), ['a/1', 'a/2', 'a/deep/'], 'the listing');
      },
    },
    cat: {
      'an object': async (desk) => {
        const text = newContent().toString('base64');
        const { bucket } = await newFixture(desk, { text: Buffer.from(text) });
        checkEqual((await desk.run(`cat s3://${bucket}/text`)).out, text, 'the output');
      },
    },
    du: {
      'a folder': async (desk) => {
        const { bucket, files } = await newFixture(desk);
        const { objects, bytes } = await desk.value<{ objects: number; bytes: number }>(`du s3://${bucket}/a`);
        checkEqual([objects, bytes], [3, sizeOf(below(files, 'a/'))], 'the objects and bytes');
      },
    },
    locate: {
      'a folder': async (desk) => {
        const fixture = await newFixture(desk);
        const { files, bytes } = await desk.value<{ files: number; bytes: number }>(`locate s3://${fixture.bucket}/a/`);
        checkEqual([files, bytes], [3, sizeOf(below(fixture.files, 'a/'))], 'the files and bytes');
      },
    },
    shards: {
      'two workers': async (desk) => {
        const { bucket, files } = await newFixture(desk);
        const { workers } = await desk.value<ShardPlan>(`shards s3://${bucket} --workers 2`);
        checkEqual(
          workers.flatMap((worker) => worker.files.map(({ key }) => key)).sort(),
          Object.keys(files),
          'the assigned files',
        );
        checkEqual(workers.length, 2, 'the number of workers');
      },
    },
    'lifecycle explain': {
      'now and later': onlyInDrills(async (desk) => {
        const { bucket, files } = await newFixture(desk, someFiles(), { expireDays: 5 });
        const dueWithin = async (time: string) =>
          (await desk.rows<{ key: string }>(`lifecycle explain ${bucket} --within ${time}`)).map(({ key }) => key);
        checkEqual(await dueWithin('119h'), [], 'the objects that expire early');
        checkEqual(await dueWithin('7d'), Object.keys(files), 'the objects that expire');
        await checkFixture(desk, { bucket, files });
      }),
    },
    'lock ls': {
      'a held and a released lock': async (desk) => {
        const { bucket } = await newFixture(desk, {});
        const held = async () => (await desk.rows<{ token: number }>(`lock ls s3://${bucket}`)).map((row) => row.token);
        const { token } = JSON.parse(
          (await desk.request('POST', `${bucket}/job?copyset-lock=&ttl=60`)).body.toString(),
        );
        checkEqual(await held(), [token], 'the held locks');
        await desk.request('DELETE', `${bucket}/job?copyset-lock=&token=${token}`);
        checkEqual(await held(), [], 'the held locks');
      },
    },
    'config show': {
      'the options': async (desk) => {
        const rows = await desk.rows<{ key: string; value: string }>('config show');
        checkEqual(
          rows.find(({ key }) => key === 'dir')?.value,
          desk.node.host.path(systemDisk, 'data'),
          'the directory',
        );
        check(!JSON.stringify(rows).includes(rootKey.secretAccessKey), 'the output hides the root key');
      },
    },
    'config verify': {
      'a file that names a missing key file': async (desk) => {
        const file = desk.newPath();
        await writeFile(file, 'backup-key-file: /none\n');
        checkEqual(await desk.rows(`config verify ${file}`), [{ keys: ['backup-key-file'] }], 'the checked keys');
      },
    },
    'format show': { 'a new store': (desk) => checkLevels(desk, 'format show') },
    // So far there is only one level, so the command can raise nothing.
    'format enable': { 'a new store': (desk) => checkLevels(desk, 'format enable') },
  },
};

async function checkLevels(desk: Desk, line: string): Promise<void> {
  checkEqual((await desk.value<{ enabled: number }>(line)).enabled, supportedFormatLevel, 'the format level');
}
