import { expect, test } from 'vitest';
import { type TargetStatus, targetIssues } from './target-service.ts';

test('--overwrite is not offered while the target is stopped, because its disk may be missing', () => {
  const target = { name: 'nas', bucket: 'models', prefix: '', url: '/mnt/nas', uncopiedObjects: 1 } as TargetStatus;
  const adviceFor = (status: TargetStatus) => JSON.stringify(targetIssues(status, { nowMs: 0, needsOverwrite: true }));
  expect(adviceFor(target)).toContain('--overwrite');
  expect(adviceFor({ ...target, problem: 'The directory is not mounted.' })).not.toContain('--overwrite');
});
