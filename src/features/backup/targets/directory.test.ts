import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { targetConformance } from '../target.conformance.ts';
import { openTarget } from './open-target.ts';

targetConformance(async () => {
  const directory = await mkdtemp(join(tmpdir(), 'copyset-target-'));
  onTestFinished(() => rm(directory, { recursive: true }));
  return openTarget(directory);
});

test('a directory that does not exist is not taken for an empty one', async () => {
  const target = await openTarget('/nonexistent/backups');
  const calls = [
    Array.fromAsync(target.list('packs', {})),
    target.get('packs/a', undefined, {}),
    target.put('packs/a', [], {}),
  ];
  await Promise.all(calls.map((call) => expect(call).rejects.toThrow('/nonexistent/backups does not exist')));
});
