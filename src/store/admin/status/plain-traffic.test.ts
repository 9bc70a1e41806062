import { expect, test } from 'vitest';
import { comparedSettings, type InheritedValues } from '../../../server/options/site-settings.ts';
import { plainTrafficIssues } from './plain-traffic.ts';

const two = ['10.0.0.1:9001', '10.0.0.2:9001'];

test.each<[InheritedValues, string, readonly string[], readonly string[]]>([
  [{ encryptBlocks: 'auto' }, 'http://0.0.0.0:9000', two, ['tls: site', 'encrypt-blocks: on']],
  [{ encryptBlocks: 'auto' }, 'http://0.0.0.0:9000', two.slice(1), ['tls: site']],
  [{ encryptBlocks: 'auto' }, 'http://127.0.0.1:9000', two, ['encrypt-blocks: on']],
  [{ encryptBlocks: 'auto', tls: 'off' }, 'http://0.0.0.0:9000', two, ['encrypt-blocks: on']],
  [{ encryptBlocks: 'auto', tls: 'site' }, 'https://0.0.0.0:9000', two, []],
  [{ encryptBlocks: 'off', tls: 'off' }, 'http://0.0.0.0:9000', two, []],
])('a site with %j at %s and the nodes %j is told to set %j', (values, endpoint, addresses, advice) => {
  const [found] = plainTrafficIssues({ settings: comparedSettings(values), hasOwnEtcd: true }, endpoint, addresses);
  expect(found?.message.match(/tls: site|encrypt-blocks: on/g) ?? []).toEqual(advice);
});

test.each([
  { site: 'of containers', hasPeers: true, hasOwnEtcd: true },
  { site: 'on an external database', hasOwnEtcd: false },
])('a site $site is only told about its blocks', (kind) => {
  const deps = { ...kind, settings: comparedSettings({ encryptBlocks: 'auto' }) };
  expect(plainTrafficIssues(deps, 'http://0.0.0.0:9000', two)[0]?.message).toMatch(/^Large blocks/);
});
