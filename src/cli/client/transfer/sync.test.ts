/** What `cp -r` and `sync` copy, and what they leave alone. */

import { createHash } from 'node:crypto';
import { readFile, stat, symlink, utimes, writeFile } from 'node:fs/promises';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { CommandSandbox } from '../../../../test/support/command-sandbox.ts';
import { putInParts } from '../../../../test/support/put-in-parts.ts';
import { seededRandom } from '../../../base/random.ts';
import { MiB } from '../../../base/units.ts';
import type { S3UploadChecksum } from '../../../clients/s3/client.ts';
import { checksumOf } from '../../../clients/transfer/checksums.ts';
import type { ChecksumKind } from '../../../contracts/s3/checksum.ts';

/** An object of this size is downloaded in several ranges. */
const large = seededRandom(1).bytes(11 * MiB + 3);
const small = large.subarray(0, 200_003);

describe('with a key for one prefix', () => {
  let box: CommandSandbox;

  beforeEach(async () => {
    box = await CommandSandbox.start('a key for one prefix');
  });

  afterEach(() => box[Symbol.asyncDispose]());

  /** Runs a command that must succeed, and returns its totals. */
  async function run(...args: readonly string[]) {
    const { code, err, last, lines } = await box.run(...args);
    expect(code, err + JSON.stringify(lines)).toBe(0);
    return { copied: last.objects, unchanged: last.unchanged, deleted: last.deleted };
  }

  test.each(['sync', 'cp -r'])('%s copies what differs in size or checksum, in all directions', async (command) => {
    const copy = (...args: readonly string[]) => run(...command.split(' '), ...args);
    await box.writeFiles({ 'from/a': 'one', 'from/deep/b': 'two', 'from/c.tmp': 'three' });
    expect(await copy(box.path('from'), box.url('tree'))).toEqual({ copied: 3, unchanged: 0, deleted: 0 });
    await box.writeFiles({ 'from/a': 'ONE', 'from/deep/b': 'two' }); // the same content with a new time
    await box.putObjects({ 'tree/c.tmp': 'three' }); // without a checksum
    expect(await copy(box.path('from'), box.url('tree'))).toEqual({ copied: 1, unchanged: 2, deleted: 0 });
    for (const target of [box.path('to'), box.url('other')]) {
      expect(await copy(box.url('tree'), target)).toEqual({ copied: 3, unchanged: 0, deleted: 0 });
      expect(await copy(box.url('tree'), target)).toEqual({ copied: 0, unchanged: 3, deleted: 0 });
    }
    expect((await box.files())['to/a']).toBe('ONE');
  });

  test('a copy keeps the encryption of its source, and is not made again', async () => {
    const kinds = { plain: {}, s3: { encryption: 'AES256' }, kms: { encryption: 'aws:kms', kmsKeyId: 'named' } };
    for (const [name, kind] of Object.entries(kinds)) await box.client.put(box.object(`from/${name}`), small, kind);
    const sync = () => run('sync', box.url('from'), box.url('to'));
    await sync();
    const read = async (folder: string) => {
      const infos = await Promise.all(
        Object.keys(kinds).map((name) => box.client.head(box.object(`${folder}/${name}`))),
      );
      return infos.map(({ encryption, kmsKeyId }) => [encryption, kmsKeyId]);
    };
    expect(await read('to')).toEqual([
      [undefined, undefined],
      ['AES256', undefined],
      ['aws:kms', expect.stringMatching(/named$/)],
    ]);
    expect(await sync()).toMatchObject({ copied: 0, unchanged: 3 });
    await run('sync', box.url('from'), box.path('to'));
    for (const name of ['s3', 'kms']) expect((await stat(box.path(`to/${name}`))).mode & 0o777).toBe(0o600);
  });

  test('a file that was uploaded in parts is compared by its checksum', async () => {
    const sync = () => run('sync', box.path('from'), box.url('tree'), '--part-bytes', '5MiB');
    await box.writeFiles({ 'from/large': large });
    await sync();
    expect(await sync()).toMatchObject({ copied: 0 });
    await box.writeFiles({ 'from/large': large.with(6 * MiB, (large[6 * MiB] ?? 0) ^ 1) });
    expect(await sync()).toMatchObject({ copied: 1 });
  });

  test('an edit that keeps size and metadata, as s3fs makes it, is noticed in all directions', async () => {
    await box.writeFiles({ 'from/a': 'old' });
    await run('sync', box.path('from'), box.url('tree'));
    await run('sync', box.url('tree'), box.url('other'));
    await run('sync', box.url('tree'), box.path('to'));
    const { metadata } = (await box.client.head(box.object('tree/a'))).headers;
    const ofEarlierVersions = { 'copyset-sha256': createHash('sha256').update('old').digest('hex') };
    const headers = { metadata: { ...metadata, ...ofEarlierVersions } };
    await box.client.put(box.object('tree/a'), Buffer.from('new'), { headers });
    await run('cp', box.url('tree/a'), box.path('single'));
    for (const target of [box.path('to'), box.url('other')]) await run('sync', box.url('tree'), target);
    expect(await box.files()).toMatchObject({ single: 'new', 'to/a': 'new' });
    await run('sync', box.path('from'), box.url('tree'));
    expect(await box.objects()).toEqual({ 'tree/a': 'old', 'other/a': 'new' });
  });

  async function putWhole(content: Uint8Array, kind: ChecksumKind): Promise<void> {
    await box.client.put(box.object('tree/file'), content, { checksum: await checksumOf(kind, [content]) });
  }

  function putParts(content: Uint8Array, announced?: S3UploadChecksum): Promise<void> {
    return putInParts(box.client, box.object('tree/file'), {
      content,
      announced,
      unitBytes: Math.floor(content.length / 12),
    });
  }

  test.each<[string, Uint8Array, (content: Uint8Array) => Promise<void>]>([
    ['one CRC32, as from boto3', small, (content) => putWhole(content, 'crc32')],
    [
      'a CRC32 for each part, as from boto3',
      large,
      (content) => putParts(content, { kind: 'crc32', isComposite: true }),
    ],
    ['a CRC64 of all parts', small, (content) => putParts(content, { kind: 'crc64nvme', isComposite: false })],
  ])('an object with %s is compared by its content, whatever the time', async (_, content, put) => {
    const sync = () => run('sync', box.url('tree'), box.path('to'));
    await put(content);
    expect(await sync()).toMatchObject({ copied: 1 });
    await utimes(box.path('to/file'), 1, 1);
    expect(await sync()).toMatchObject({ copied: 0 });
    expect(await run('sync', box.path('to'), box.url('tree'))).toMatchObject({ copied: 0 });
    await put(content.toReversed());
    expect(await sync()).toMatchObject({ copied: 1 });
    expect(Buffer.compare(await readFile(box.path('to/file')), content.toReversed())).toBe(0);
  });

  test('an object without any checksum is downloaded again only if it or the file has changed', async () => {
    const sync = () => run('sync', box.url('tree'), box.path('to'));
    await putParts(small);
    await sync();
    expect(await sync()).toMatchObject({ copied: 0 });
    await writeFile(box.path('to/file'), small.toReversed());
    expect(await sync()).toMatchObject({ copied: 1 });
    await putParts(small.toReversed());
    expect(await sync()).toMatchObject({ copied: 1 });
  });

  test('a link to a file is copied as the file; a link to a directory is skipped', async () => {
    await box.writeFiles({ 'blobs/1': 'weights', 'snapshot/config': '{}' });
    await symlink('../blobs/1', box.path('snapshot/model'));
    await symlink('.', box.path('snapshot/circle'));
    await box.putObjects({ 'tree/model': 'old' });
    const args = [box.path('snapshot'), box.url('tree'), '--delete'];
    expect(await run('sync', ...args)).toEqual({ copied: 2, unchanged: 0, deleted: 0 });
    expect(await run('sync', ...args)).toEqual({ copied: 0, unchanged: 2, deleted: 0 });
    expect(await box.objects()).toEqual({ 'tree/config': '{}', 'tree/model': 'weights' });
  });

  test('--delete deletes only what the filters allow; --dry-run changes nothing', async () => {
    await box.writeFiles({ 'from/a': 'one' });
    await box.putObjects({ 'tree/old': '1', 'tree/keep.log': '2', treetop: '3' });
    const filters = ['--exclude', '*', '--include', 'a', '--include', 'old'];
    const args = ['sync', box.path('from'), box.url('tree'), '--delete', ...filters];
    expect(await run(...args, '--dry-run')).toEqual({ copied: 1, unchanged: 0, deleted: 1 });
    expect(Object.keys(await box.objects())).toEqual(['tree/keep.log', 'tree/old', 'treetop']);
    expect(await run(...args)).toEqual({ copied: 1, unchanged: 0, deleted: 1 });
    expect(Object.keys(await box.objects())).toEqual(['tree/a', 'tree/keep.log', 'treetop']);
    const down = ['sync', box.url('tree'), box.path('to'), '--delete'];
    expect(await run(...down, '--dry-run')).toEqual({ copied: 2, unchanged: 0, deleted: 0 });
    const unfinished = 'to/unfinished.0123456789abcdef.part';
    await box.writeFiles({ 'to/extra': 'x', [unfinished]: 'x' });
    expect(await run(...down)).toEqual({ copied: 2, unchanged: 0, deleted: 1 });
    expect(Object.keys(await box.files()).toSorted()).toEqual(['from/a', 'to/a', 'to/keep.log', unfinished]);
    expect(await run('sync', box.path('to'), box.url('tree'))).toEqual({ copied: 0, unchanged: 2, deleted: 0 });
  });
});
