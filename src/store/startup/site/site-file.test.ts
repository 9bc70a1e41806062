import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { seededRandom } from '../../../base/random.ts';
import { newSiteKey } from '../../../contracts/admin/site-key.ts';
import { readSiteFile, writeSiteFile } from './site-file.ts';
import { readSiteKey, writeSiteKey } from './site-key.ts';

const self = { name: 'a', id: '01', directory: '/data', address: 'a:1', client: 'a:2', peer: 'a:3' };
const file = { self, cluster: 'c1', voters: ['a:2'], record: { nodes: [], replacedClusters: [] } };

test.each([
  ['site.json', readSiteFile, 'copyset node join'],
  ['site-key', readSiteKey, 'Copy it from another node'],
])('a damaged or missing %s is refused with the remedy, unless it still says the same', async (name, read, remedy) => {
  const directory = await mkdtemp(join(tmpdir(), 'copyset-site-file-'));
  onTestFinished(() => rm(directory, { recursive: true }));
  await writeSiteFile(directory, file);
  await writeSiteKey(directory, newSiteKey(seededRandom(1)));
  const path = join(directory, name);
  const [bytes, content] = [await readFile(path), await read(directory)];
  const flipped = [...bytes].map((byte, at) => bytes.with(at, byte ^ 1));
  for (const damaged of [...flipped, new Uint8Array(bytes.length), bytes.subarray(0, 40), undefined]) {
    await rm(path);
    if (damaged !== undefined) await writeFile(path, damaged);
    const found = await read(directory).catch((error: Error) => error);
    if (found instanceof Error) expect(found.message).toMatch(new RegExp(`${name} is (damaged|missing).*${remedy}`));
    else expect({ found }).toMatchObject({ found: content });
  }
});

test('the file of an earlier release keeps its level, and gets no checksum', async () => {
  const directory = await mkdtemp(join(tmpdir(), 'copyset-site-file-'));
  onTestFinished(() => rm(directory, { recursive: true }));
  await writeSiteFile(directory, { ...file, format: 1 });
  expect(JSON.parse(await readFile(join(directory, 'site.json'), 'utf8'))).toEqual({ ...file, format: 1 });
  expect(await readSiteFile(directory)).toEqual({ ...file, format: 1 });
});
