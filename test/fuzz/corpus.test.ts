/** Runs the seeds of each fuzz target, and the inputs in `corpus/`, which the fuzzer has found. */
import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, describe, expect, test } from 'vitest';
import { expandRepeats } from './target.ts';
import { targets } from './targets.ts';

const corpus = join(import.meta.dirname, 'corpus');
const files = await readdir(corpus);

describe.each(Object.entries(targets))('the fuzz target %s', (name, target) => {
  afterAll(() => target.close?.());

  test('has seeds that the server accepts, so that the fuzzer gets past the first checks', async () => {
    for (const seed of target.seeds.map((bytes) => Buffer.from(bytes))) {
      const statuses = await target.check(expandRepeats(seed));
      // The target `signatures` also has seeds with forged signatures, and `xml` deletes the object that it reads last.
      const judged = seed.includes('?delete') ? statuses.slice(0, -1) : statuses;
      if (!seed.toString().startsWith('anonymous')) expect.soft(Math.max(...judged), seed.toString()).toBeLessThan(400);
    }
  });

  test.each(files.filter((file) => file.startsWith(`${name}-`)))('passes %s', async (file) => {
    await target.check(expandRepeats(await readFile(join(corpus, file))));
  });
});
