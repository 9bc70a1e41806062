/** Tests of backup repositories, for the test files that have started a storage engine. */
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import { utf8 } from '../../src/base/bytes.ts';
import type { S3Credentials } from '../../src/clients/s3/client.ts';
import { openHdfsLocation, parseHdfsLocation } from '../../src/clients/webhdfs/location.ts';
import { openRepositoryFiles } from '../../src/features/backup/drivers/open-files.ts';
import { repositoryFilesConformance } from '../../src/features/backup/repository-files.conformance.ts';

export type S3Service = S3Credentials & { readonly endpoint: string; readonly bucket: string };

let targets = 0;

/** Returns the URL of an empty repository. It is valid until the test ends. */
export async function newS3RepositoryUrl({
  endpoint,
  bucket,
  accessKeyId,
  secretAccessKey,
}: S3Service): Promise<string> {
  const folder = await mkdtemp(join(tmpdir(), 'copyset-target-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  await writeFile(`${folder}/key`, `aws_access_key_id = ${accessKeyId}\naws_secret_access_key = ${secretAccessKey}\n`);
  return `s3://${bucket}/backups/${++targets}?endpoint=${endpoint}&credentials=${folder}/key`;
}

export function s3RepositoryTests(service: () => S3Service): void {
  describe('a backup repository in S3', () => {
    repositoryFilesConformance(async () => openRepositoryFiles(await newS3RepositoryUrl(service())));

    test('does not look empty if its bucket is missing', async () => {
      await expectAllToFail(await newS3RepositoryUrl({ ...service(), bucket: 'missing' }), 'disk.not_found');
    });
  });
}

export function hdfsRepositoryTests(nameNodes: () => readonly string[]): void {
  const newUrl = () => `hdfs://${nameNodes().join()}/backups/${process.pid}/${++targets}?user=ann&replication=2`;
  describe('a backup repository in HDFS', () => {
    repositoryFilesConformance(() => openRepositoryFiles(newUrl()));

    test('changes nothing while it is read, and removes the leftovers of a crash when it is written', async () => {
      const url = newUrl();
      const location = parseHdfsLocation(url);
      const [client, files] = [await openHdfsLocation(location), await openRepositoryFiles(url)];
      onTestFinished(() => files.close().then(() => client.close()));
      const leftover = `${location.path}/unfinished/a.1234.tmp`;
      await client.write(leftover, utf8('half'));
      expect(await Array.fromAsync(files.list('packs', {}))).toEqual([]);
      expect(await client.summarize(location.path)).toMatchObject({ files: 1, directories: 2 });
      await Promise.all(['packs/a', 'packs/b'].map((name) => files.put(name, [utf8('whole')], {})));
      expect(await client.summarize(location.path)).toMatchObject({ files: 2, bytes: 10 });
      expect(await client.stat(`${location.path}/packs/a`)).toMatchObject({ replication: 2, owner: 'ann' });
    });
  });
}

/** Expects that every kind of call rejects with the code, and with a message that names the repository. */
export async function expectAllToFail(url: string, code: string): Promise<void> {
  const files = await openRepositoryFiles(url);
  const results = await Promise.allSettled([
    Array.fromAsync(files.list('packs', {})),
    files.get('packs/a', undefined, {}),
    files.get('packs/a', { from: 0, to: 1 }, {}),
    files.put('packs/a', [utf8('a')], {}),
    files.delete('packs/a', {}),
  ]);
  await files.close();
  const reason = { code, message: expect.stringContaining(files.url) };
  for (const result of results) expect(result).toMatchObject({ status: 'rejected', reason });
}
