/** Buckets and folders whose exact contents a case knows, because no tenant uses them. */

import { createCipheriv, hash } from 'node:crypto';
import { mkdir, readdir, readFile, stat, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { isImportRecord } from '../../../src/cli/client/import/import-record.ts';
import type { NewBucket } from '../../../src/contracts/admin/contract.ts';
import { isRemovedWhole } from '../../../src/contracts/admin/fork-service.ts';
import type { BlockCopies } from '../../../src/contracts/admin/object-data.ts';
import { findText } from '../../support/client.ts';
import { check, checkEqual, type Desk, uniqueName } from './desk.ts';

/** Contents by their keys or relative paths. */
export type Files = Readonly<Record<string, Buffer>>;
export type Fixture = { readonly bucket: string; readonly files: Files };

export function newContent(bytes = 20_000): Buffer {
  const cipher = createCipheriv('aes-128-ctr', hash('md5', uniqueName(), 'buffer'), Buffer.alloc(16));
  return cipher.update(Buffer.alloc(bytes));
}

/** All files have the same size, so that only their bytes tell two versions apart. */
export function newFiles(names: readonly string[], bytes?: number): Files {
  return Object.fromEntries(names.map((name) => [name, newContent(bytes)]));
}

export function manyFiles(count: number, bytes?: number): Files {
  return newFiles(
    Array.from({ length: count }, (_, at) => `a/${at}`),
    bytes,
  );
}

/** The folder `ab/` shows whether a command that is given `a` stays in that folder. */
export function someFiles(): Files {
  return newFiles(['a/1', 'a/2', 'a/deep/3', 'ab/4']);
}

/** Returns the files below a prefix, with `renamed` in its place. */
export function below(files: Files, prefix: string, renamed = prefix): Files {
  const inside = Object.entries(files).filter(([name]) => name.startsWith(prefix));
  return Object.fromEntries(inside.map(([name, content]) => [renamed + name.slice(prefix.length), content]));
}

export function without(files: Files, prefix: string): Files {
  return Object.fromEntries(Object.entries(files).filter(([name]) => !name.startsWith(prefix)));
}

export function sizeOf(files: Files): number {
  return Object.values(files).reduce((sum, { length }) => sum + length, 0);
}

/** Returns the name for a bucket that is deleted in all sites when the case ends. */
export function newBucketName(desk: Desk): string {
  const bucket = uniqueName();
  desk.lastly(async () => {
    const holders: Desk[] = [];
    const ofFrozenForks = new Set<Desk>();
    for (const each of desk.inAllSites().filter(({ node }) => node.host.state === 'running')) {
      const listed = await each.node.admin.listBuckets({ prefix: bucket, limit: 1, withoutCounting: true }, each.call);
      if (listed[0]?.name !== bucket) continue;
      // The call fails for a bucket that was never replicated.
      await each.node.admin.stopReplicating({ bucket, force: true }, each.call).catch(() => undefined);
      holders.push(each);
      if (listed[0].fork !== undefined && isRemovedWhole(listed[0].fork)) ofFrozenForks.add(each);
    }
    for (const each of holders) {
      if (ofFrozenForks.has(each)) {
        await each.run(`bucket rm ${bucket} --force`);
        continue;
      }
      for (const { key, versionId } of await listVersions(each, bucket))
        await each.request('DELETE', `${bucket}/${key}?versionId=${versionId}`);
      await each.request('DELETE', bucket);
    }
  });
  return bucket;
}

export async function newFixture(desk: Desk, files = someFiles(), settings: Partial<NewBucket> = {}): Promise<Fixture> {
  const bucket = newBucketName(desk);
  await desk.node.admin.createBucket({ ...settings, bucket }, desk.call);
  return { bucket, files: await putFiles(desk, bucket, files) };
}

/** Writes the objects one after the other, and returns them. */
export async function putFiles(desk: Desk, bucket: string, files: Files): Promise<Files> {
  for (const [key, body] of Object.entries(files)) await desk.request('PUT', `${bucket}/${key}`, { body });
  return files;
}

export async function listVersions(desk: Desk, bucket: string) {
  const page = (await desk.request('GET', `${bucket}?versions=`)).body.toString();
  return (page.match(/<(Version|DeleteMarker)>.*?<\/\1>/gs) ?? []).map((entry) => ({
    key: findText(entry, 'Key'),
    versionId: findText(entry, 'VersionId'),
  }));
}

/** Checks that the bucket has exactly these objects under the prefix. */
export async function checkFixture(desk: Desk, { bucket, files }: Fixture, prefix = ''): Promise<void> {
  const page = (
    await desk.request('GET', `${bucket}?list-type=2&prefix=${encodeURIComponent(prefix)}`)
  ).body.toString();
  const keys = [...page.matchAll(/<Key>(.*?)<\/Key>/g)].flatMap(([, key = '']) => (isImportRecord(key) ? [] : key));
  checkEqual(keys, Object.keys(files).sort(), `the objects of ${bucket} at ${desk.node.name}`);
  for (const [key, content] of Object.entries(files)) {
    const { body } = await desk.request('GET', `${bucket}/${key}`);
    check(body.equals(content), `${bucket}/${key} has the right bytes at ${desk.node.name}`);
  }
}

/** Checks that all copies of the objects are intact and on different volumes, and returns their blocks. */
export async function checkCopies(desk: Desk, { bucket, files }: Fixture): Promise<BlockCopies[]> {
  const blocks: BlockCopies[] = [];
  for (const key of Object.keys(files))
    blocks.push(...(await Array.fromAsync(desk.node.admin.verifyObject({ bucket, key }, desk.call))));
  for (const { copies, placement } of blocks) {
    const intact = new Set(copies.filter(({ state }) => state === 'good').map(({ volume }) => volume));
    check(intact.size >= placement.copies, `a block of ${bucket} has all its copies: ${JSON.stringify(copies)}`);
  }
  return blocks;
}

export async function newFolder(desk: Desk, files: Files = {}): Promise<string> {
  const folder = desk.newPath();
  await mkdir(folder);
  await writeFiles(folder, files);
  return folder;
}

async function writeFiles(folder: string, files: Files): Promise<void> {
  for (const [name, content] of Object.entries(files)) {
    await mkdir(dirname(join(folder, name)), { recursive: true });
    await writeFile(join(folder, name), content);
  }
}

/** Leaves out the hidden files in which Copyset keeps its own state. */
export async function readFolder(folder: string): Promise<Files> {
  const files: Record<string, Buffer> = {};
  for (const name of (await readdir(folder, { recursive: true })).sort()) {
    const path = join(folder, name);
    if (!name.includes('.copyset') && (await stat(path)).isFile()) files[name] = await readFile(path);
  }
  return files;
}

/** Checks that the folder has exactly these files. */
export async function checkFolder(folder: string, files: Files): Promise<void> {
  const found = await readFolder(folder);
  checkEqual(Object.keys(found).sort(), Object.keys(files).sort(), `the files in ${folder}`);
  for (const [name, content] of Object.entries(files))
    check(found[name]?.equals(content), `${name} in ${folder} has the right bytes`);
}
