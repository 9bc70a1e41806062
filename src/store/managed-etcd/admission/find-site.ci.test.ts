import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { freePort } from '../addresses.ts';
import { findSite } from './find-site.ts';

const host = '127.0.0.1';

/** Prepares two peers. The function that `start` returns gives a peer's latest reason to wait, or `founds`. */
async function twoPeers() {
  const root = await mkdtemp(join(tmpdir(), 'copyset-peers-'));
  const ports = [await freePort(host)];
  ports.push(await freePort(host, ports));
  const peers = ports.map((port) => `${host}:${port}`);
  const stopping = new AbortController();
  onTestFinished(async () => {
    stopping.abort();
    await rm(root, { recursive: true });
  });
  const start = (at: number, siteKey = 's'.repeat(32)) => {
    let outcome = '';
    const onWaiting = (reason: string) => {
      outcome = reason;
    };
    const listen = { host, port: ports[at] ?? 0 };
    const node = { directory: join(root, `${at}`), volumes: 1, listen, nodeListen: listen, self: peers[at] ?? '' };
    findSite({ ...node, peers, siteKey, onWaiting }, { signal: stopping.signal }).then(
      () => onWaiting('founds'),
      (error) => onWaiting(String(error)),
    );
    return async () => outcome;
  };
  return { root, start };
}

test('the first peer founds a site only when the silent one has answered', async () => {
  const { start } = await twoPeers();
  const first = start(0);
  await expect.poll(first).not.toBe('');
  expect(await first()).toContain('is silent');
  const second = start(1);
  await expect.poll(first).toBe('founds');
  expect(await second()).not.toBe('founds');
});

test('a peer with another site key does not count as empty', async () => {
  const { start } = await twoPeers();
  await expect.poll(start(1, 'o'.repeat(32))).not.toBe('');
  await expect.poll(start(0)).toContain('another site key');
});

test.each([0, 1])('no site is founded while a disk of peer %i has data', async (at) => {
  const { root, start } = await twoPeers();
  await mkdir(join(root, `${at}/volumes/v1`), { recursive: true });
  await writeFile(join(root, `${at}/volumes/v1/data`), 'data');
  await expect.poll(start(1)).not.toBe('');
  const first = start(0);
  // On a busy machine, the other peer may count as silent at first.
  await expect.poll(first).toMatch(/may have data|^founds$/);
  expect(await first()).toContain('may have data');
});
