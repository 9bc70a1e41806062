import { expect, test } from 'vitest';
import { isGenuine, makeToken, payloadOf } from './tokens.ts';

const expiresAtMs = 4_000_000_000_000;

test.for([
  { accessKeyId: 'ABC' },
  { accessKeyId: 'jürgen z/😀' },
  { accessKeyId: 'Z'.repeat(128), expiresAtMs },
  { accessKeyId: 'ASIA0123456789ABCDEF', sessionToken: 'zz-a_z7a.bz', expiresAtMs },
])('llama.cpp would send the token of $accessKeyId', (payload) => {
  const token = makeToken(payload, 'secret', 'hub');
  expect(token).toMatch(/^hf_[A-Za-z0-9]{34,253}$/);
  expect(payloadOf(token)).toEqual(payload);
  expect(isGenuine(token, 'secret', 'hub')).toBe(true);
  expect([isGenuine(token, 'guess', 'hub'), isGenuine(token, 'secret', 'other')]).toEqual([false, false]);
  expect(isGenuine(token.replace(/zz\d+zz/, 'zz5zz'), 'secret', 'hub')).toBe(false);
});

test('a token without a scope is also accepted in the second form, in which the first hub issued it', () => {
  const token = 'hf_copyset_WyJBQkMiLCIiLCIiLDAsImYxYmZjMTlmMzI5YTU0MDNiMjM5MGM1YTQ1OWU1NTU5Il0';
  expect(payloadOf(token)).toEqual({ accessKeyId: 'ABC' });
  expect(isGenuine(token, 'secret', 'hub')).toBe(true);
  expect([isGenuine(token, 'guess', 'hub'), isGenuine(token, 'secret', 'other')]).toEqual([false, false]);
});
