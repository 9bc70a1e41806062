/** The tests install unpinned programs of others. These must not be able to replace the files that are published. */
import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { parse } from 'yaml';
import { root } from '../../tools/process.ts';

type Step = { readonly uses?: string; readonly run?: string; readonly with?: Readonly<Record<string, string>> };
type Job = { readonly needs?: string | readonly string[]; readonly steps?: readonly Step[] };

const text = readFileSync(`${root}.github/workflows/release.yaml`, 'utf8');
const { jobs } = parse(text) as { readonly jobs: Readonly<Record<string, Job>> };

test('the files are uploaded before the tests run', () => {
  const steps = jobs.build?.steps?.map(({ uses, run }) => uses?.split('@')[0] ?? run);
  expect(steps?.slice(-3)).toEqual(['npm run release', 'actions/upload-artifact', 'npm run test:release']);
});

test.each(['github', 'npm', 'pypi', 'registry'])('the job %s takes the files by the id of their upload', (name) => {
  const download = jobs[name]?.steps?.find(({ uses }) => uses?.startsWith('actions/download-artifact@'));
  expect(download?.with?.['artifact-ids']).toContain('needs.build.outputs.artifact');
  expect(jobs[name]?.needs).toContain('build');
});
