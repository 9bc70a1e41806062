import { expect, test } from 'vitest';
import { type TargetStatus, targetIssues } from './target-service.ts';

test('--overwrite is not offered while the target is stopped, because its disk may be missing', () => {
  const target = { name: 'nas', bucket: 'models', prefix: '', url: '/mnt/nas', uncopiedObjects: 1 } as TargetStatus;
  const adviceFor = (status: TargetStatus) =>
    JSON.stringify(targetIssues(status, { nowMs: 0, needsOverwrite: true, decrypts: false }));
  expect(adviceFor(target)).toContain('--overwrite');
  expect(adviceFor({ ...target, problem: 'The directory is not mounted.' })).not.toContain('--overwrite');
});

test('the bandwidth is not blamed for the lag of a target that has nothing to copy', () => {
  const adviceIn = (state: TargetStatus['state']) =>
    targetIssues({ state, handledMs: 1 } as TargetStatus, {
      nowMs: 16 * 60_000,
      needsOverwrite: false,
      decrypts: false,
    })[0]?.message;
  expect(adviceIn('catching-up')).toContain('bandwidth');
  expect(adviceIn('in-sync')).toContain('standby');
});
