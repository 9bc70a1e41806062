import { networkInterfaces } from 'node:os';
import { expect, test } from 'vitest';
import { ownHost } from './own-address.ts';

const localCatalog = 'postgres://copyset@127.0.0.1:6432/copyset';
const addresses = Object.values(networkInterfaces()).flatMap((each) => each ?? []);
const external = addresses.find(({ family, internal }) => family === 'IPv4' && !internal)?.address ?? '127.0.0.1';

test.each([
  ['127.0.0.1', undefined, '127.0.0.1'],
  ['0.0.0.0', undefined, external],
  ['192.0.2.7', '0.0.0.0', '192.0.2.7'],
  ['2001:db8::7', '::', '2001:db8::7'],
  ['2001:db8::7', '0.0.0.0', external],
  ['127.0.0.2', '0.0.0.0', external],
])('with the S3 API at %s and the node port at %s, other nodes call %s', async (s3, wildcard, expected) => {
  expect(await ownHost(localCatalog, { s3, wildcard })).toBe(expected);
});
