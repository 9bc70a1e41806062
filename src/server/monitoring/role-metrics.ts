/** Counts the attempts to assume roles, through STS and through the single sign-on of the console. */

import type { RequestRecord } from '../../api/s3/http/request-record.ts';
import { memoize } from '../../base/collections/memoize.ts';
import type { Metrics } from '../../base/observe/metrics/metrics.ts';

type Way = 'key' | 'web_identity' | 'console';

const ways: Readonly<Record<string, Way>> = { AssumeRole: 'key', AssumeRoleWithWebIdentity: 'web_identity' };

export const roleSessionCounter = memoize((metrics: Metrics) => {
  const sessions = metrics.counter(
    'copyset_role_sessions_total',
    'Attempts to assume a role, by way and result; `failed` usually means that the OpenID provider did not answer.',
  );
  for (const way of ['web_identity', 'console']) sessions.add(0, { way, result: 'failed' });
  return (way: Way, result: 'ok' | 'refused' | 'failed') => sessions.add(1, { way, result });
});

export function stsMetrics(metrics: Metrics): (record: RequestRecord) => void {
  const count = roleSessionCounter(metrics);
  return ({ operation = '', error }) => {
    const way = ways[operation];
    if (way !== undefined) count(way, error === undefined ? 'ok' : error.kind === 'request' ? 'refused' : 'failed');
  };
}
