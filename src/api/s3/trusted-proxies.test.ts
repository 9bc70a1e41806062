import { expect, test } from 'vitest';
import { startTestS3Api } from '../../../test/support/s3-api.ts';
import { HeaderFields } from './request.ts';
import { TrustedProxies } from './trusted-proxies.ts';

const proxies = new TrustedProxies(['10.0.0.0/24', '2001:db8::1']);

test.each([
  ['a stranger is not believed', '192.0.2.9', ['192.0.2.1'], '192.0.2.9'],
  ['a proxy is believed', '10.0.0.1', ['192.0.2.1'], '192.0.2.1'],
  ['a proxy on a dual-stack listener', '::ffff:10.0.0.1', ['192.0.2.1'], '192.0.2.1'],
  ['a request of the proxy itself', '10.0.0.1', [], '10.0.0.1'],
  ['what the client wrote is ignored', '10.0.0.1', ['198.51.100.1, 192.0.2.1'], '192.0.2.1'],
  ['also in a header of its own', '10.0.0.1', ['198.51.100.1', '192.0.2.1'], '192.0.2.1'],
  ['a chain of proxies', '2001:db8::1', ['198.51.100.1,192.0.2.1, 10.0.0.2'], '192.0.2.1'],
  ['a client in the range of the proxies', '10.0.0.1', ['10.0.0.3, 10.0.0.2'], '10.0.0.3'],
  ['an address with a port', '10.0.0.1', ['192.0.2.1:4711'], '192.0.2.1'],
  ['an IPv6 address with a port', '10.0.0.1', ['[2001:DB8:0::2]:4711'], '2001:db8::2'],
  ['an IPv4 address in IPv6 notation', '10.0.0.1', ['::ffff:c000:201'], '192.0.2.1'],
  ['text that is no address ends the search', '10.0.0.1', ['198.51.100.1, unix:'], 'unknown'],
])('X-Forwarded-For: %s', (_, address, lines, expected) => {
  const headers = new HeaderFields(lines.flatMap((line) => ['X-Forwarded-For', line]));
  expect(proxies.clientOf({ address, isSecure: false }, headers).address).toBe(expected);
});

test.each([
  ['10.0.0.1', false, ['X-Forwarded-Proto', 'HTTPS'], true],
  ['192.0.2.9', false, ['X-Forwarded-Proto', 'https'], false],
  ['10.0.0.1', true, ['X-Forwarded-Proto', 'https, http'], false],
  ['10.0.0.1', true, ['X-Forwarded-For', '192.0.2.1'], false],
  ['10.0.0.1', true, [], true],
  ['192.0.2.9', true, ['X-Forwarded-Proto', 'http'], false],
  ['192.0.2.9', true, ['X-Forwarded-Proto', 'https'], true],
])('a request from %s (TLS: %s) with %j is secure: %s', (address, isSecure, headers, expected) => {
  expect(proxies.clientOf({ address, isSecure }, new HeaderFields(headers)).isSecure).toBe(expected);
});

test('a range of IPv6 addresses contains no IPv4 address', () => {
  const peer = { address: '192.0.2.9', isSecure: false };
  expect(new TrustedProxies(['::/0']).clientOf(peer, new HeaderFields(['X-Forwarded-For', '192.0.2.1']))).toMatchObject(
    peer,
  );
});

const rule = (Effect: string, operator?: string, range = '127.0.0.0/8') => ({
  Effect,
  Principal: '*',
  Action: 's3:GetObject',
  Resource: 'arn:aws:s3:::bucket/*',
  Condition: operator && { [operator]: { 'aws:SourceIp': range } },
});

test.each([
  ['Allow with IpAddress', [rule('Allow', 'IpAddress')], [200, 403, 403, 403, 403]],
  ['Deny with NotIpAddress', [rule('Allow'), rule('Deny', 'NotIpAddress')], [200, 403, 403, 403, 403]],
  ['Deny for the outsider', [rule('Allow'), rule('Deny', 'IpAddress', '192.0.2.1')], [200, 403, 200, 403, 200]],
  ['Deny for the sender', [rule('Allow'), rule('Deny', 'IpAddress')], [403, 403, 403, 403, 403]],
  ['Allow for every address', [rule('Allow', 'IpAddress', '0.0.0.0/0')], [200, 200, 200, 200, 200]],
])("%s: a forwarded request does not count as coming from an untrusted proxy's network", async (_, Statement, all) => {
  await using api = await startTestS3Api();
  await api.put('/bucket/key', 'inner');
  await api.put('/bucket?policy', JSON.stringify({ Statement }));
  const sent: Record<string, string>[] = [
    {},
    { 'x-forwarded-for': '192.0.2.1' },
    { 'x-forwarded-for': '127.0.0.2' },
    { 'x-real-ip': '192.0.2.1' },
    { forwarded: 'for=192.0.2.1' },
  ];
  const url = `http://127.0.0.1:${api.server.address.port}/bucket/key`;
  const replies = await Promise.all(sent.map((headers) => fetch(url, { headers })));
  expect(replies.map(({ status }) => status)).toEqual(all);
  for (const [at, reply] of replies.entries())
    expect((await reply.text()).includes('trusted-proxies')).toBe(at > 0 && !reply.ok);
});

test('a trusted proxy that does not name its client does not lend it its address', () => {
  const headers = new HeaderFields(['X-Forwarded-Proto', 'https']);
  expect(proxies.clientOf({ address: '10.0.0.1', isSecure: false }, headers).otherAddresses).toEqual(['0.0.0.0']);
});

test.each([
  ['X-Forwarded-For', 'X-Real-IP'],
  ['X-Real-IP', 'X-Forwarded-For'],
])('a client cannot hide the address that an untrusted proxy puts into %s behind many lines of %s', (own, other) => {
  const padding = Array.from({ length: 20 }, () => [own, '198.51.100.1', other, '198.51.100.2']).flat();
  const headers = new HeaderFields([...padding, own, '192.0.2.1']);
  expect(proxies.clientOf({ address: '203.0.113.9', isSecure: false }, headers).otherAddresses).toContain('192.0.2.1');
});
