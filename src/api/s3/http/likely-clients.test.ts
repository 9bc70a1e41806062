import { expect, test } from 'vitest';
import { LikelyClients } from './likely-clients.ts';

const sender = (accessKeyId: string) => ({ connection: {}, address: '192.0.2.1', accessKeyId });

test('neither child keys nor invented keys get permits of their own', () => {
  const clients = new LikelyClients();
  for (const key of ['parent', 'child']) clients.learn(sender(key), 'user:a');
  for (const key of ['x', 'y']) clients.learn(sender(key), 'anonymous');
  expect(new Set(['parent', 'child', ...'qrstuvwxyz'.split('')].map((key) => clients.guess(sender(key)))).size).toBe(
    1 + 4,
  );
});

test('a new key does not wait behind the burst of another new key', () => {
  const clients = new LikelyClients();
  const burst = Array.from({ length: 400 }, () => clients.guess(sender('busy')));
  expect(burst).not.toContain(clients.guess(sender('quiet')));
});

test("a team that names another's key does not draw the owner into its queue", () => {
  const clients = new LikelyClients();
  const [owner, other] = [sender('key'), sender('key')];
  clients.learn(owner, 'user:a');
  clients.learn(other, 'user:b');
  expect(clients.guess(owner)).toBe('user:a');
});

test('a forged key id does not take the permits of its owner', () => {
  const clients = new LikelyClients();
  const [owner, forger] = [sender('key'), sender('key')];
  clients.learn(owner, 'user:a');
  clients.learn(forger, 'anonymous');
  expect(clients.guess(forger)).not.toBe(clients.guess(owner));
});
