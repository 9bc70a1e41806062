import { expect, test } from 'vitest';
import { resolveOptions } from '../../base/config/resolve.ts';
import type { BalancedNode } from '../../contracts/admin/node-service.ts';
import { backendOf } from './backend.ts';
import { settingNames } from './balancer.ts';
import { haproxy } from './haproxy.ts';
import { lvs } from './lvs.ts';
import { nginx } from './nginx.ts';
import { balancerOptions } from './options.ts';
import { describePool, joinPools, poolOf } from './pool.ts';

function node(number: number, changes: Partial<BalancedNode> = {}, backendChanges = {}) {
  const host = `10.0.0.${number}`;
  const backend = { endpoint: `http://${host}:9000`, metrics: `http://${host}:9101`, weight: 100, ...backendChanges };
  return { name: `node${number}`, isLeaving: false, backend, ...changes } as const;
}

const settingsOf = (given: Record<string, string>) => resolveOptions(balancerOptions, settingNames, { given });

test('uses the nodes that are running, and drains those that are about to leave', async () => {
  const pool = await poolOf([node(1), node(2, { backend: undefined }), node(3, { isLeaving: true })]);
  expect(describePool(pool)).toBe('node1, node3 (drained)');
  expect(pool.notes).toEqual([expect.stringContaining('node2')]);
});

test('is never empty', async () => {
  const inMaintenance = [node(1, { isLeaving: true }), node(2, { backend: undefined })];
  expect(describePool(await poolOf(inMaintenance))).toBe('node1');
  await expect(poolOf([node(1, { backend: undefined })])).rejects.toThrow('no node is running');
});

test('does not mix nodes with and without TLS', async () => {
  const pool = await poolOf([node(1), node(2, {}, { endpoint: 'https://10.0.0.2:443' }), node(3)]);
  expect([describePool(pool), pool.usesTls]).toEqual(['node1, node3', false]);
});

test('does not check a port that only the node itself can reach', async () => {
  const pool = await poolOf([node(1, {}, { metrics: 'http://127.0.0.1:9101' })]);
  expect(pool.notes).toEqual([expect.stringContaining('metrics-listen')]);
  expect(haproxy.render(pool, settingsOf({}))).not.toContain('port 9101');
});

test('says so if a node has a loopback address', async () => {
  const pool = await poolOf([node(1), node(2, {}, { endpoint: 'http://127.0.1.1:9000' })]);
  expect(pool.notes).toEqual([expect.stringContaining('loopback address of node2')]);
});

test('a node cannot put lines of its own into a configuration', async () => {
  await expect(poolOf([node(1, { name: 'a\nb' })])).rejects.toThrow('the name of a node');
  await expect(poolOf([node(1, {}, { weight: '1\nb' })])).rejects.toThrow('the weight of a node');
});

test('joins two sites only if one load balancer can check and use both', async () => {
  const join = async (second: BalancedNode) => joinPools(await poolOf([node(1)]), await poolOf([second]));
  expect(describePool(await join(node(2, { name: 'node1' })))).toBe('node1, second:node1');
  await expect(join(node(1))).rejects.toThrow('the same nodes');
  await expect(join(node(2, {}, { endpoint: 'https://10.0.0.2:9000' }))).rejects.toThrow('only one of the two sites');
  await expect(join(node(2, {}, { metrics: 'http://127.0.0.1:9101' }))).rejects.toThrow('metrics-listen');
});

test('a server replaces only wildcards in its addresses', () => {
  const listeners = { endpoint: 'https://[::]:9000', metrics: 'http://127.0.0.1:9101', nodeAddress: '[fd00::1]:7000' };
  const backend = { endpoint: 'https://[fd00::1]:9000', metrics: listeners.metrics, weight: 100 };
  expect(backendOf({}, listeners)).toEqual(backend);
  expect(backendOf({ balancerHost: 'front1' }, listeners).endpoint).toBe('https://front1:9000');
});

const director = { balancerListen: '10.0.0.100:9000', interface: 'eth0' };

test.each([
  [lvs, {}, 'needs --listen'],
  [lvs, { ...director, balancerPolicy: 'object-hash' }, 'cannot hash by object'],
  [lvs, { ...director, balancerCert: 'a.pem' }, 'passes TLS through'],
  [lvs, { ...director, balancerListen: '10.0.0.100:443' }, 'cannot change ports'],
  [haproxy, { balancerCert: 'a.pem', balancerKey: 'b.pem' }, 'a.pem.key'],
  [haproxy, { checkedBucket: 'runs' }, 'needs --second-site'],
  [haproxy, { secondSite: 'https://west:9003', checkedBucket: 'runs\nevil' }, '--bucket'],
  [nginx, { secondSite: 'https://west:9003', checkedBucket: 'runs' }, 'only for `copyset balancer haproxy`'],
  [nginx, {}, '--node-cert-name'],
  [nginx, { balancerCert: '/a"; evil', nodeCertName: 'nodes' }, 'cannot read the path'],
])('refuses settings that cannot work (%#)', async (balancer, given, message) => {
  const pool = await poolOf([node(1, {}, { endpoint: 'https://10.0.0.1:9000' })]);
  expect(() => {
    balancer.checkSettings(settingsOf(given));
    balancer.render(pool, settingsOf(given));
  }).toThrow(message);
});
