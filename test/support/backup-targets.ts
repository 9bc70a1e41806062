/** Tests of backup targets, for the test files that have started a storage engine. */
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import { utf8 } from '../../src/base/bytes.ts';
import type { S3Credentials } from '../../src/clients/s3/client.ts';
import { openHdfsLocation, parseHdfsLocation } from '../../src/clients/webhdfs/location.ts';
import { targetConformance } from '../../src/features/backup/target.conformance.ts';
import { openTarget } from '../../src/features/backup/targets/open-target.ts';

export type S3Service = S3Credentials & { readonly endpoint: string; readonly bucket: string };

let targets = 0;

/** Returns the URL of an empty target. It is valid until the test ends. */
export async function newS3TargetUrl({ endpoint, bucket, accessKeyId, secretAccessKey }: S3Service): Promise<string> {
  const folder = await mkdtemp(join(tmpdir(), 'copyset-target-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  await writeFile(`${folder}/key`, `aws_access_key_id = ${accessKeyId}\naws_secret_access_key = ${secretAccessKey}\n`);
  return `s3://${bucket}/backups/${++targets}?endpoint=${endpoint}&credentials=${folder}/key`;
}

export function s3TargetTests(service: () => S3Service): void {
  describe('a backup target in S3', () => {
    targetConformance(async () => openTarget(await newS3TargetUrl(service())));

    test('does not look empty if its bucket is missing', async () => {
      await expectAllToFail(await newS3TargetUrl({ ...service(), bucket: 'missing' }), 'disk.not_found');
    });
  });
}

export function hdfsTargetTests(nameNodes: () => readonly string[]): void {
  const newUrl = () => `hdfs://${nameNodes().join()}/backups/${process.pid}/${++targets}?user=ann&replication=2`;
  describe('a backup target in HDFS', () => {
    targetConformance(() => openTarget(newUrl()));

    test('changes nothing while it is read, and removes the leftovers of a crash when it is written', async () => {
      const url = newUrl();
      const location = parseHdfsLocation(url);
      const [client, target] = [await openHdfsLocation(location), await openTarget(url)];
      onTestFinished(() => target.close().then(() => client.close()));
      const leftover = `${location.path}/unfinished/a.1234.tmp`;
      await client.write(leftover, utf8('half'));
      expect(await Array.fromAsync(target.list('packs', {}))).toEqual([]);
      expect(await client.summarize(location.path)).toMatchObject({ files: 1, directories: 2 });
      await Promise.all(['packs/a', 'packs/b'].map((name) => target.put(name, [utf8('whole')], {})));
      expect(await client.summarize(location.path)).toMatchObject({ files: 2, bytes: 10 });
      expect(await client.stat(`${location.path}/packs/a`)).toMatchObject({ replication: 2, owner: 'ann' });
    });
  });
}

/** Expects that every kind of call rejects with the code, and with a message that names the target. */
export async function expectAllToFail(url: string, code: string): Promise<void> {
  const target = await openTarget(url);
  const results = await Promise.allSettled([
    Array.fromAsync(target.list('packs', {})),
    target.get('packs/a', undefined, {}),
    target.get('packs/a', { from: 0, to: 1 }, {}),
    target.put('packs/a', [utf8('a')], {}),
    target.delete('packs/a', {}),
  ]);
  await target.close();
  const reason = { code, message: expect.stringContaining(target.url) };
  for (const result of results) expect(result).toMatchObject({ status: 'rejected', reason });
}
