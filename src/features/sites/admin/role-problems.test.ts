import { expect, test } from 'vitest';
import { link } from '../../../../test/support/admin-data.ts';
import { issue, messagesOf } from '../../../contracts/admin/issues.ts';
import { judgeRoles } from './role-problems.ts';

const withStandby = (bucket: string, state: 'behind' | 'ready') => ({
  ...link(bucket, {}),
  standby: { site: 'b', state },
});

function judge(...given: Parameters<typeof judgeRoles>) {
  const { issues, degradation } = judgeRoles(...given);
  return { problems: messagesOf(issues, 'problem'), degradation };
}

test('a standby that is ready and an arbiter that answers are no problem', () => {
  expect(judge([withStandby('m', 'ready')], { self: 'a', arbiter: { url: 'etcd://x' } })).toEqual({
    problems: [],
    degradation: undefined,
  });
});

test('100 unprotected buckets are one problem, and an arbiter that is down is another', () => {
  const buckets = Array.from({ length: 100 }, (_, at) => ({
    ...withStandby(`b${at}`, 'behind'),
    issues: [issue('arbiter.failed', {}, 'It is refused.')],
  }));
  expect(judge(buckets, { self: 'a', arbiter: { url: 'etcd://x', failure: 'refused' } })).toEqual({
    degradation: 'the standby of 100 buckets is not ready',
    problems: [expect.stringContaining('100 buckets are unprotected'), expect.stringContaining('etcd://x cannot be')],
  });
});

test('a problem that differs only in the name of the bucket is listed once', () => {
  const buckets = ['site', 'runs', 'm.1'].map((name) => ({
    ...link(name, {}),
    issues: [issue('arbiter.disagrees', {}, `No site has bucket ${name}.`)],
  }));
  expect(judge(buckets, { self: 'b', arbiter: undefined }).problems).toEqual([
    'No site has bucket site. The same holds for s3://runs, s3://m.1.',
  ]);
});

test('only the home says that its writes fail without the standby', () => {
  const buckets = [{ ...withStandby('m', 'ready'), links: link('m', { state: 'unreachable' }).links }];
  const problemsAt = (self: string) => judge(buckets, { self, arbiter: undefined }).problems;
  expect([problemsAt('a'), problemsAt('b')]).toEqual([[expect.stringContaining('Writes to s3://m fail')], []]);
});
