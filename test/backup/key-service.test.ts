/** A key service that was rebuilt has new keys with the names and versions of the lost ones. */
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { json } from 'node:stream/consumers';
import { expect, onTestFinished, test } from 'vitest';
import { KeyCheck } from '../../src/backup/needed-keys.ts';
import { restoreObjects } from '../../src/backup/restore-objects.ts';
import { verifySnapshot } from '../../src/backup/verify.ts';
import { systemClock } from '../../src/base/clock.ts';
import { Transit } from '../../src/encryption/transit.ts';
import { putObject } from '../../src/object/objects.ts';
import { bodyOf, readAll } from '../support/bodies.ts';
import { Backups } from './in-memory.ts';

/** Answers the two calls of Vault's transit engine. `connect` returns a client that has cached no key. */
async function startKeyService() {
  const issued = new Map<string, string>();
  const issue = () => {
    const ciphertext = `vault:v1:${randomBytes(8).toString('hex')}`;
    issued.set(ciphertext, randomBytes(32).toString('base64'));
    return ciphertext;
  };
  const server = createServer(async (request, response) => {
    const { ciphertext = issue() } = (await json(request)) as { ciphertext?: string };
    const data = { ciphertext, plaintext: issued.get(ciphertext) };
    response.writeHead(issued.has(ciphertext) ? 200 : 400).end(JSON.stringify({ data }));
  }).listen(0, '127.0.0.1');
  onTestFinished(() => server[Symbol.asyncDispose]());
  await once(server, 'listening');
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  return {
    connect: () => ({ service: new Transit({ url, readToken: async () => 'token', clock: systemClock }) }),
    rebuild: () => issued.clear(),
  };
}

test('a new key does not pass for a lost one of the same name', async () => {
  const [backups, { connect, rebuild }] = await Promise.all([Backups.start(), startKeyService()]);
  const { repository, storage } = backups;
  const context = () => ({ ...storage.context, keys: connect() });
  const encrypted = { headers: { metadata: {} }, encryption: { kind: 'sse-kms' } } as const;
  const put = (key: string) =>
    putObject(context(), { bucket: 'runs', key }, { ...encrypted, body: bodyOf(Buffer.from(key)) }, {});
  await put('old');
  rebuild();
  await put('new');
  const snapshot = await backups.backUp();
  const found = await verifySnapshot(repository, snapshot, { share: 1, keys: new KeyCheck(connect(), {}) });
  expect.soft(found.undecryptable).toBeGreaterThan(0);

  for (const key of ['new', 'old']) await backups.put(key, 'readable');
  await restoreObjects(repository, snapshot, context(), { bucket: 'runs', overwrites: true });
  expect(Buffer.from(await readAll(await storage.store.get('runs', 'old'))).toString()).toBe('readable');
});
