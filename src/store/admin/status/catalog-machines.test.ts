import { isIP } from 'node:net';
import { expect, test } from 'vitest';
import { locateMembers } from './catalog-machines.ts';

const dns: Readonly<Record<string, readonly string[]>> = {
  's3.fra.example': ['10.0.0.1'],
  's3.ams.example': ['10.0.0.2'],
  's3.lon.example': ['10.0.0.3'],
  'all.example': ['10.0.0.1', '10.0.0.2', '10.0.0.3'],
};
const resolve = async (host: string) => (isIP(host) ? [host] : (dns[host] ?? []));
const names = ['fra', 'ams', 'lon'];

/** Each member is a list of hosts. All nodes have the same URL. */
function locate(members: readonly (readonly string[])[], catalogAddresses?: readonly string[]) {
  const described = members.map((hosts, at) => {
    const addresses = hosts.map((host) => `${host}:2379`);
    return { name: `db${at + 1}`, address: '', addresses, hosts, state: 'up', counts: true } as const;
  });
  const nodes = names.map((name) => ({ name, heartbeat: { address: `s3.${name}.example:9100` } }));
  const reports = new Map(
    names.map((name, at) => [name, { addresses: [`10.0.0.${at + 1}`, '172.17.0.1'], catalogAddresses }]),
  );
  return locateMembers(
    { engine: 'etcd', members: described, needed: 2, redundancy: 'quorum' },
    { name: 'fra', nodes, reports },
    resolve,
  );
}

test.each<[string[], string[] | 'unknown']>([
  [['s3.ams.example'], ['ams']],
  [['10.0.0.3'], ['lon']],
  [['all.example', 's3.fra.example'], ['fra']],
  [['ams.internal'], ['ams']],
  [['10.0.0.9'], []],
  [['s3'], 'unknown'],
  [['s3.nyc.example'], 'unknown'],
  [['all.example'], 'unknown'],
  [['localhost'], 'unknown'],
  [['172.17.0.1'], 'unknown'],
  [[], 'unknown'],
])('a member at %j is on the machine of %j', async (hosts, expected) => {
  const [member] = (await locate([hosts])).members;
  expect(member?.isMachineUnknown === true ? 'unknown' : member?.nodes).toEqual(expected);
});

test.each<[string[] | undefined, string[]]>([
  [['s3.fra.example:2379'], ['db1']],
  [
    ['10.0.0.1:2379', '10.0.0.3:2379'],
    ['db1', 'db3'],
  ],
  [['localhost:2379'], ['db2']],
  [['10.0.0.1:23790'], []],
  [undefined, []],
])('on node ams, a URL with %j leads to %j', async (addresses, expected) => {
  const { urls } = await locate(
    names.map((name) => [`s3.${name}.example`]),
    addresses,
  );
  expect(urls.find(({ node }) => node === 'ams')?.members).toEqual(expected);
});
