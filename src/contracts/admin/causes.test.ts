import { expect, test } from 'vitest';
import { withIssues } from './causes.ts';
import { type Issue, issue } from './issues.ts';
import { managedIssues } from './managed-members.ts';

const nodes = [
  { name: 'a', state: 'down', address: 'a:9', absence: { node: 'a', lostInMs: 300_000 } },
  { name: 'b', state: 'down', address: 'b:9', absence: { node: 'b', lostInMs: 120_000 } },
  { name: 'c', state: 'down', address: 'c:9', absence: { node: 'c', obstacle: 'it is in maintenance' } },
  { name: 'd', state: 'up', address: 'd:9' },
] as const;
const volumes = nodes.flatMap(({ name: node }) =>
  Array.from({ length: 12 }, (_, at) => ({ id: `${node}${at}`, name: `${node}${at}`, path: `/disk${at}`, node })),
);

const problemsOf = (...issues: Issue[]) => withIssues({ nodes, volumes }, issues).problems;
const down = (node: string) => issue('node.down', { node }, `Node ${node} is down.`);
const oldCopy = (volume: string) => issue('catalog.copy_failed', { volume }, `The copy in ${volume} is old.`);

test('nodes that are down are one problem, which includes their effects', () => {
  const issues = [down('a'), down('b'), oldCopy('a1'), ...managedIssues({ voters: 3, wantedVoters: 3 }, ['b'])];
  expect(withIssues({ nodes, volumes }, issues)).toMatchObject({
    issues,
    problems: [expect.stringMatching(/^Nodes a and b are down.* in 2 minutes.* down on b too, so stop no other node/)],
  });
});

test('a problem that starting a node would not end is shown beside it', () => {
  const external = issue('catalog.member_down', { member: 'a' }, 'Member a of an external etcd is down.');
  const issues = [down('a'), down('c'), oldCopy('d1'), external];
  expect(problemsOf(...issues)).toEqual(issues.map(({ message }) => message));
});

test('full volumes are one problem, even if the name of a node is an ordinary word', () => {
  const issues = volumes.map(({ id, path, node }) =>
    issue('volume.full', { volume: id, node }, `Volume ${id} at ${path} is full. Add a volume.`),
  );
  expect(problemsOf(...issues)).toEqual([
    expect.stringMatching(/^Volume a0 .* Add a volume. The same applies to volume a1 on node a, .* and 37 others/),
  ]);
});

test('issues with one code but different reasons stay apart', () => {
  const offline = (volume: string, reason: string) => issue('volume.offline', { volume }, `${volume}: ${reason}`);
  const journal = issue('catalog.journal_failed', { volume: 'd1' }, 'The journal is missing.');
  expect(problemsOf(offline('d1', 'gone'), offline('d2', 'gone, bad cable'), offline('d3', 'gone'), journal)).toEqual([
    'd1: gone. The same applies to volume d3; see `copyset status --details`.',
    'd2: gone, bad cable',
  ]);
});
