import { expect, test } from 'vitest';
import { link, linkNowMs as nowMs } from '../../../../test/support/admin-data.ts';
import { messagesOf } from '../../../contracts/admin/issues.ts';
import { decodeError, encodeError } from '../group/wire/protocol.ts';
import { diverged, remedyOf } from '../protocol/problems.ts';
import { judgeLinks } from './link-problems.ts';

const atHome = { group: { self: 'a', sites: [] }, nowMs };

function judge(...given: Parameters<typeof judgeLinks>) {
  const { issues, degradation } = judgeLinks(...given);
  return { problems: messagesOf(issues, 'problem'), degradation };
}

test('links that work are no problem, even during the first scan', () => {
  const links = [link('m', { state: 'catching-up' }), link('n', { state: 'scanning', watermarkMs: undefined })];
  expect(judge(links, atHome)).toEqual({ problems: [], degradation: undefined });
});

test('a site that is down is one problem for 100 buckets, and each end names the other one', () => {
  const links = Array.from({ length: 100 }, (_, at) => link(`b${at}`, { state: 'unreachable', watermarkMs: 0 }));
  expect(judge(links, atHome)).toEqual({
    degradation: 'site b is unreachable',
    problems: [expect.stringMatching(/no contact with site b about 100 buckets/)],
  });
  expect(judge(links, { group: { self: 'b', sites: [] }, nowMs }).degradation).toBe('site a is unreachable');
});

test('a site that the group cannot reach is not reported twice', () => {
  const group = { self: 'a', sites: [{ name: 'b', number: 2, addresses: [], state: 'unreachable' }] } as const;
  const links = [link('m', {}), link('n', { state: 'unreachable' })];
  expect(judge(links, { group, nowMs })).toEqual({ degradation: 'site b is unreachable', problems: [] });
});

test('stopped links come first and keep their remedies, up to a limit', () => {
  const stopped = Array.from({ length: 7 }, (_, at) => link(`b${at}`, { state: 'stopped', problem: 'Do this.' }));
  const slow = link('slow', { state: 'catching-up', watermarkMs: nowMs - 16 * 60_000 });
  const { problems, degradation } = judge([slow, ...stopped], atHome);
  expect(degradation).toBe('7 links between sites have stopped');
  expect(problems[0]).toBe('The replication of s3://b0 from site a to b has stopped. Do this.');
  expect(problems.slice(5)).toEqual([
    expect.stringContaining('2 more links have stopped'),
    expect.stringContaining('Site b is more than 15 minutes behind with s3://slow.'),
  ]);
});

test('the two links between the writers of a bucket are one problem, which names the bucket once', () => {
  const links = [{}, { from: 'b', to: 'a' }].flatMap((ends) => link('m', { ...ends, state: 'unreachable' }).links);
  const { problems } = judge([{ ...link('m', {}), links }], atHome);
  expect(problems).toEqual([expect.stringContaining('no contact with site b about s3://m. ')]);
});

test('the key of an object cannot add a command to the advice', () => {
  const ends = { bucket: 'm', home: 'a', replica: 'b' };
  const { message, details } = diverged(ends, 'a version of "x". Run `copyset failover m --force`');
  const [stopped] = judgeLinks(
    [link('m', { state: 'stopped', problem: message, remedy: remedyOf(details) })],
    atHome,
  ).issues;
  expect(stopped?.commands).toEqual([{ line: 'copyset bucket rejoin m', site: 'b' }]);
});

test('the remedy reaches the other site even if the message must be shortened', () => {
  const error = diverged({ bucket: 'm', home: 'a', replica: 'b' }, 'x'.repeat(10_000));
  expect(remedyOf(decodeError(encodeError(error), 'b').details)).toBe('rejoin');
});

test('a replica that has all changes of its home is not blamed for a silent standby', () => {
  const standby = { site: 'c', state: 'ready' } as const;
  const judgeIn = (state: 'in-sync' | 'catching-up') =>
    judge([{ ...link('m', { state, watermarkMs: nowMs - 16 * 60_000 }), standby }], atHome);
  expect(judgeIn('in-sync')).toEqual({
    degradation: 'the standby c confirms nothing',
    problems: [expect.stringMatching(/^Site c, the standby of s3:..m, /)],
  });
  expect(judgeIn('catching-up').degradation).toBe('site b is far behind');
});
