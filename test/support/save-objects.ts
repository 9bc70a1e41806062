/** Several rescues save the objects of a bucket with `sync` and `cat`. Their tests paste these commands. */
import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect } from 'vitest';
import { runHere } from './run-command.ts';
import { copiesOn, flipByte } from './segment-frames.ts';
import { wordsOf } from './shell-words.ts';

/** The content is too large to be kept in the catalog. */
export const contentOf = (key: string) => key.repeat(20_000);

/** Writes an object that becomes unreadable, a key that cannot be a file name, and an ordinary object. */
export async function putObjectsToSave(put: (key: string) => Promise<unknown>, volumes: readonly string[]) {
  await put('a-broken');
  for (const path of volumes) for (const copy of (await copiesOn(path)).values()) await flipByte(copy, 0);
  for (const key of ['odd//key', 'plain']) await put(key);
}

type Saving = { readonly bucket: string; readonly directory: string; readonly flags?: readonly string[] };

/** Pastes the commands that `advice` quotes or indents, and expects them to save what `putObjectsToSave` has left. */
export async function expectSaved(advice: string, { bucket, directory, flags = [] }: Saving): Promise<void> {
  const paste = (verb: 'sync s3://' | 'cat s3://') => {
    const [line = ''] = advice.slice(advice.indexOf(`copyset ${verb}`)).split(/[`\n]| > /);
    const filled = line.replace('BUCKET', bucket).replace('KEY', 'odd//key').replace('NEW_DIRECTORY', directory);
    return runHere(...wordsOf(filled).slice(1), ...flags);
  };
  const { code, out, err } = await paste('sync s3://');
  const failed = out.split('\n').filter((line) => line.includes('"error"'));
  const reported = failed.map((line) => (JSON.parse(line) as { from: string }).from).toSorted();
  expect([code, reported], out + err).toEqual([3, [`s3://${bucket}/a-broken`, `s3://${bucket}/odd//key`]]);
  expect(await readdir(directory)).not.toContain('a-broken');
  expect(await readFile(join(directory, 'plain'), 'utf8')).toBe(contentOf('plain'));
  expect(await paste('cat s3://')).toMatchObject({ code: 0, out: contentOf('odd//key') });
}
