import { expect, test } from 'vitest';
import { type Viewer, visibleReply } from '../../api/admin/object-names.ts';
import { withIssues } from './causes.ts';
import { jobIssues } from './failing-jobs.ts';

test('a restricted viewer sees only the name of a failing job and its code', async () => {
  const issues = jobIssues([{ name: 'mover', subject: 'bucket secret', code: 'disk.io', reason: 'secret.txt is bad' }]);
  const viewer: Viewer = {
    identity: { kind: 'anonymous' },
    context: () => undefined,
    accessOf: () => expect.unreachable(),
  };
  const shown = await visibleReply('status', withIssues({ volumes: [] }, issues), viewer, {});
  expect(JSON.stringify(shown)).not.toContain('secret');
  expect(shown).toMatchObject({ warnings: [expect.stringContaining('"mover" is failing (disk.io)')] });
});
