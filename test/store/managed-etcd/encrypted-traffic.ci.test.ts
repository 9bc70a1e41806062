/** `node init` encrypts a site's traffic, unless the operator turns that off. */
import { randomBytes } from 'node:crypto';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { Agent, request } from 'undici';
import { expect, test } from 'vitest';
import { withChecksumLine } from '../../../src/base/config/checksum-line.ts';
import { remedyByHand } from '../../support/advice.ts';
import { runWithText } from '../../support/run-command.ts';
import { wordsOf } from '../../support/shell-words.ts';
import { Network, whyNoNetwork } from '../cluster/machines/network.ts';
import { type Machine, ManagedSite } from './managed-site.ts';
import { skipWithoutEtcd } from './needs-etcd.ts';
import { startOnNetwork } from './on-network.ts';

skipWithoutEtcd();
const timeout = 300_000;
const configOf = ({ directory }: Machine) => join(directory, 'node.yaml');

test('a new site has TLS, and the printed lines and the commands on a node work', { timeout }, async () => {
  await using site = await ManagedSite.create();
  const [a, b] = [site.machine('a'), site.machine('b')];
  const { out } = await runWithText(['node', 'init', ...a.flags, '--dir', a.directory]);
  const [, endpoint = ''] = /endpoint +(\S+)/.exec(out) ?? [];
  const [, authority = ''] = /^ {2}(\/\S+authority\.pem)$/m.exec(out) ?? [];
  const [, joining = ''] = /^ {2}copyset (node join \S+) /m.exec(out) ?? [];
  expect(endpoint).toBe(a.endpoint.replace('http:', 'https:'));
  await a.start();
  const file = join(site.root, 'weights');
  await writeFile(file, randomBytes(300_000));
  await a.json('mb', 's3://models');
  await a.json('cp', file, 's3://models/');

  const joined = await runWithText([...wordsOf(joining), ...b.flags, '--dir', b.directory]);
  expect(joined.out).toContain(join(b.directory, 'tls/authority.pem'));
  await b.start();
  await b.json('cp', 's3://models/weights', `${file}.copy`);
  expect((await readFile(`${file}.copy`)).equals(await readFile(file))).toBe(true);
  const dispatcher = new Agent({ connect: { ca: await readFile(authority) } });
  for (const url of [endpoint, b.endpoint.replace('http:', 'https:')]) {
    const { statusCode, body } = await request(url, { dispatcher });
    await body.dump();
    expect(statusCode).toBe(403);
  }
  await dispatcher.close();
  await expect(fetch(b.endpoint)).rejects.toThrow();
});

test.skipIf(whyNoNetwork() !== undefined)('an older site keeps HTTP until somebody chooses', { timeout }, async () => {
  await using network = await Network.create();
  await using site = await ManagedSite.create();
  const { machine, under, start } = await startOnNetwork(network, site, 'a');
  const written = await readFile(configOf(machine), 'utf8');
  expect((await machine.status()).issues.map(({ code }) => code)).not.toContain('node.unencrypted');

  // An older `node init` has not written the option.
  await machine.stop();
  await writeFile(configOf(machine), withChecksumLine(written.replace(/^(tls|#).*\n/gm, '')));
  await start();
  expect((await machine.status()).endpoint).toMatch(/^http:/);
  await remedyByHand('node.unencrypted', machine.directory, async () => {
    await machine.stop();
    await machine.start(['--tls', 'site'], { under });
  });
});
