import { expect, test } from 'vitest';
import { unnamedStandbys } from './servers.ts';

test.each<[string[], boolean, string[]]>([
  [['async'], false, ['sync']],
  [['async'], true, ['sync']],
  [['sync'], false, ['sync']],
  [['sync'], true, []],
  [['sync', 'async'], false, []],
  [['sync', 'async'], true, []],
])('a URL with the standbys %j (hosts visible: %s) may omit %j', (inUrl, hasHosts, expected) => {
  const standby = (name: string) => ({ name, host: hasHosts ? name : null });
  const named = inUrl.map(
    (host) => ({ name: host, address: host, addresses: [], hosts: [host], state: 'up', counts: true }) as const,
  );
  const omitted = unnamedStandbys({ eligible: [standby('sync')], others: [standby('async')] }, named);
  expect(omitted.map(({ name }) => name)).toEqual(expected);
});
