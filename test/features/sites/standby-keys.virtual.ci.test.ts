/** A standby is ready only while it could serve the home's encrypted objects. */
import { once } from 'node:events';
import { copyFile, writeFile } from 'node:fs/promises';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { remedyByHand } from '../../support/advice.ts';
import type { SiteNode } from '../../support/machine-sites.ts';
import { runWithText } from '../../support/run-command.ts';
import { tester } from '../../virtual/scheduler.ts';
import { VirtualNetwork } from '../../virtual/stories/network.ts';
import { ofEast, patiently, rolesAt, startPair } from './protected-pair.ts';

const notReady = 'home east, standby west arming, automatic';

async function copyset(variables: { COPYSET_DIR?: string }, line: string): Promise<string> {
  const { out, err } = await runWithText(line.split(' '), variables);
  return (out + err).replaceAll(/\s+/g, ' ');
}

const at = ({ dir }: SiteNode, line: string) => copyset({ COPYSET_DIR: dir }, line);

async function startWithKeys(network: VirtualNetwork) {
  const { folder } = network;
  const [eastFile, westFile] = [join(folder, 'east'), join(folder, 'west')];
  for (const file of [eastFile, westFile]) await copyset({}, `encryption create-master-key ${file}`);
  const pair = await startPair(network, { options: { 'master-key-file': eastFile } }, { 'master-key-file': westFile });
  const changeKeys = (line: string) => copyset({}, `encryption ${line} --master-key-file ${eastFile}`);
  return { ...pair, westFile, changeKeys, distribute: () => copyFile(eastFile, westFile) };
}

test('a partner with another master key is not ready until it gets the file', async () => {
  await using network = new VirtualNetwork();
  const { east, west, distribute } = await startWithKeys(network);
  expect(await at(east, 'site protect')).toMatch(/Site west lacks master key \w{16}, which site east has/);
  await east.client.createBucket('secrets');
  const headers = [['x-amz-server-side-encryption', 'AES256']] as const;
  const body = Buffer.from('secret');
  expect((await east.client.ask({ method: 'PUT', target: '/secrets/a', headers, body })).status).toBe(200);
  await sleep(10_000);
  expect(await rolesAt(east, 'secrets')).toBe(notReady);
  for (const node of [east, west]) expect(await at(node, 'status')).toContain('Site west lacks master key');
  expect(await at(west, 'failover secrets')).toContain('Give it the keys of site east first');

  await remedyByHand('replication.keys_differ', east.dir, distribute);
  await expect.poll(() => rolesAt(west, 'secrets'), patiently).toBe(ofEast);
  await sleep(2_000);
  await east.machine.killPrograms();
  await expect.poll(() => rolesAt(west, 'secrets'), patiently).toMatch(/^home west/);
  expect((await west.client.get('secrets', 'a'))?.body).toEqual(body);
});

test('a rotation in two steps keeps the standby ready, and any key that differs later does not', async () => {
  await using network = new VirtualNetwork();
  const { east, protect, changeKeys, distribute, westFile } = await startWithKeys(network);
  await distribute();
  await protect();
  await east.client.createBucket('secrets');
  for (const step of [() => changeKeys('rotate --prepare'), distribute, () => changeKeys('rotate'), distribute]) {
    await step();
    await sleep(6_000);
    expect(await rolesAt(east, 'secrets')).toBe(ofEast);
  }

  for (const [mistake, missing] of [
    [() => changeKeys('rotate'), 'master key'],
    [() => changeKeys('create-key payroll'), 'named key payroll'],
    [() => writeFile(westFile, 'damaged'), 'master key'],
  ] as const) {
    await mistake();
    await expect.poll(() => rolesAt(east, 'secrets'), patiently).toBe(notReady);
    expect(await at(east, 'status')).toContain(`Site west lacks ${missing}`);
    await distribute();
    await expect.poll(() => rolesAt(east, 'secrets'), patiently).toBe(ofEast);
  }
});

/** Answers like Vault's transit engine at any path. Each path is a service of its own, unless it is in `aliases`. */
async function startKeyServices(aliases: Map<string, string>) {
  const answer = async (request: IncomingMessage, response: ServerResponse) => {
    const [, , path = '', verb, ...rest] = (request.url ?? '').split('/');
    const id = `${aliases.get(path) ?? path} ${rest.at(-1)}`;
    const { ciphertext = id } = (await json(request)) as { ciphertext?: string };
    const isKnown = rest.at(-1) === 'payroll' && (verb === 'datakey' || ciphertext === id);
    const data = { ciphertext, plaintext: Buffer.alloc(32, id).toString('base64') };
    response.writeHead(isKnown ? 200 : 400).end(JSON.stringify(isKnown ? { data } : { errors: ['key not found'] }));
  };
  const server = createServer((request, response) => void answer(request, response));
  await once(server.listen(0, '0.0.0.0'), 'listening');
  return Object.assign(server, { port: (server.address() as AddressInfo).port });
}

test('a key service counts if it decrypts the keys of the home, whatever its address is', async () => {
  const aliases = new Map<string, string>();
  await using services = await startKeyServices(aliases);
  await using network = new VirtualNetwork();
  const token = join(network.folder, 'token');
  await writeFile(token, 'token');
  const optionsOf = (path: string) => ({
    'kms-url': `http://${tester.machine.address}:${services.port}/v1/${path}`,
    'kms-token-file': token,
  });
  const { east, protect } = await startPair(network, { options: optionsOf('east') }, optionsOf('west'));
  await protect();
  await east.client.createBucket('secrets');
  const headers = [
    ['x-amz-server-side-encryption', 'aws:kms'],
    ['x-amz-server-side-encryption-aws-kms-key-id', 'payroll'],
  ] as const;
  expect((await east.client.ask({ method: 'PUT', target: '/secrets/a', headers })).status).toBe(200);
  await expect.poll(() => rolesAt(east, 'secrets'), patiently).toBe(notReady);
  expect(await at(east, 'status')).toContain('Site west lacks key payroll of the key service');

  aliases.set('west', 'east');
  await expect.poll(() => rolesAt(east, 'secrets'), patiently).toBe(ofEast);
});
