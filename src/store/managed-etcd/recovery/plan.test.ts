import { expect, test } from 'vitest';
import { checkLost, planRecovery, rankSources, type Source, type Survey } from './plan.ts';

function survey(name: string, fields: Partial<Survey> = {}): Survey {
  return {
    name,
    cluster: 'c1',
    replaced: [],
    hasQuorum: false,
    voterCount: 3,
    voter: 'running',
    copies: [],
    ...fields,
  };
}

function copy(cluster: string, revision: number, atMs = 0): Source {
  return { node: 'a', cluster, revision, copy: { path: '/disk', atMs } };
}

const plan = (...surveys: Survey[]) => planRecovery(surveys, { force: false });

test('not even --force replaces a catalog that a node can read', () => {
  expect(() => planRecovery([survey('a'), survey('b', { hasQuorum: true })], { force: true })).toThrow('node b can');
});

test('a running majority is replaced only with --force', () => {
  expect(() => plan(survey('a'), survey('b'))).toThrow('should return by itself');
  expect(planRecovery([survey('a'), survey('b')], { force: true }).voters).toEqual(['a', 'b']);
  expect(plan(survey('a', { voterCount: 2 })).voters).toEqual(['a']);
});

test('a recovery without a source does not begin', () => {
  expect(() => plan(survey('a', { voter: undefined }))).toThrow('No node that answers has');
});

test('the newest cluster wins, then the highest revision, whatever the dates say', () => {
  const member = { node: 'b', cluster: 'c2', revision: 8 };
  const best = [copy('c2', 9, 1), member, copy('c2', 8, 2), copy('c1', 900, 3), copy('unknown', 9000, 4)];
  expect(rankSources(best.toReversed(), ['c1', 'c2'])).toEqual(best);
});

test('a voter of an earlier cluster is not offered while a later copy exists', () => {
  const recovered = survey('a', { cluster: 'c2', replaced: ['c1'], voter: undefined, copies: [copy('c2', 5)] });
  expect(plan(survey('b'), recovered)).toMatchObject({ clusters: ['c1', 'c2'], voters: [] });
});

test('a recovery of fenced nodes also replaces the cluster that has fenced them', () => {
  const fenced = survey('b', { replaced: ['c1'], successor: 'c2', voter: 'stopped', attempt: 2 });
  expect(plan(fenced)).toMatchObject({ clusters: ['c1', 'c2'], voters: ['b'], attempt: 3 });
});

test('the operator must choose between two separate recoveries', () => {
  const sides = ['c2', 'c3'].map((cluster) => survey(cluster, { cluster, replaced: ['c1'], voter: 'stopped' }));
  expect(() => plan(...sides)).toThrow('separate recoveries');
});

test('exactly the silent nodes must be named', () => {
  expect(() => checkLost(['b', 'c'], ['b'])).toThrow('may still be serving: c');
  expect(() => checkLost(['b'], ['a', 'b'])).toThrow('a answers');
  expect(() => checkLost(['b', 'c'], ['c', 'b'])).not.toThrow();
});

test('no recovery is advised for a running majority with a slow disk', () => {
  const slowDisks = [{ node: 'a', path: '/data/etcd', syncMs: 700 }];
  const details = { hint: expect.stringMatching(/node a waits 0.7 s .* \/data\/etcd$/) };
  expect(() => plan(survey('a', { slowDisks }), survey('b'))).toThrow(expect.objectContaining({ details }));
});
