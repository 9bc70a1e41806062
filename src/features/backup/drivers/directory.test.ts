import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { repositoryFilesConformance } from '../repository-files.conformance.ts';
import { openRepositoryFiles } from './open-files.ts';

repositoryFilesConformance(async () => {
  const directory = await mkdtemp(join(tmpdir(), 'copyset-target-'));
  onTestFinished(() => rm(directory, { recursive: true }));
  return openRepositoryFiles(directory);
});

test('a directory that does not exist is not taken for an empty one', async () => {
  const files = await openRepositoryFiles('/nonexistent/backups');
  const calls = [
    Array.fromAsync(files.list('packs', {})),
    files.get('packs/a', undefined, {}),
    files.put('packs/a', [], {}),
  ];
  await Promise.all(calls.map((call) => expect(call).rejects.toThrow('/nonexistent/backups does not exist')));
});
