import { expect, test } from 'vitest';
import { wellKnownKeyIssue } from './well-known-key.ts';

const [local, open] = [
  { host: '127.0.0.1', port: 0 },
  { host: '0.0.0.0', port: 0 },
];
const closed = { listen: local, adminListen: local };
const alone = { nodeHost: undefined };

test.for([
  ['minioadmin', true],
  ['minio123', true],
  ['Password1!', true],
  ['minio-secret-key', true],
  ['12345678', true],
  ['$ROOT_SECRET', true],
  ['the-same-as-the-id', true],
  ['minio-7f3a9c1e', false],
  ['40817263549081726354', false],
] as const)('whether %s is well known: %s', ([secretAccessKey, isKnown]) => {
  const key = { accessKeyId: 'the-same-as-the-id', secretAccessKey };
  expect(wellKnownKeyIssue(key, { ...closed, listen: open }, alone) !== undefined).toBe(isKnown);
});

test('only ports that are open to other machines count', () => {
  const reach = (options: object, ports: Parameters<typeof wellKnownKeyIssue>[2]) => {
    const key = { accessKeyId: 'minioadmin', secretAccessKey: 'minioadmin' };
    return wellKnownKeyIssue(key, { ...closed, ...options }, ports)?.message.match(/reach ([^.]*)/)?.[1];
  };
  expect(reach({ nodeListen: open }, alone)).toBeUndefined();
  expect(reach({}, { nodeHost: '127.0.0.1' })).toBeUndefined();
  expect(reach({}, { nodeHost: '10.0.0.1' })).toBe('the port for other nodes');
  expect(reach({ nodeListen: open }, { nodeHost: '127.0.0.1' })).toBe('the port for other nodes');
  expect(reach({}, { ...alone, siteHost: '::' })).toBe('the port for other sites');
  expect(reach({ adminListen: open }, alone)).toBe('the admin API');
  expect(reach({ trustedProxies: ['127.0.0.1'] }, alone)).toBe('a proxy');
});
