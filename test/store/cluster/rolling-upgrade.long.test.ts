/**
 * Upgrades a site from the previous version one node at a time, and goes back, while clients read and write. The
 * previous version comes from the history of this repository; COPYSET_PREVIOUS names another commit.
 */
import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { mkdir, symlink } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { describe, expect, test } from 'vitest';
import { version } from '../../../src/server/version.ts';
import { freePorts } from '../../../tools/engines/child.ts';
import { whyNoEtcd } from '../../../tools/engines/etcd.ts';
import { isFullRun } from '../../../tools/long-share.ts';
import type { S3Client } from '../../support/client.ts';
import { commandOn, fill, untilSettled, withEtcd } from './operated-site.ts';
import { type ServedNode, ServedSite } from './served-site.ts';

const root = fileURLToPath(new URL('../../..', import.meta.url));
const git = (...args: string[]) => execFileSync('git', args, { cwd: root, maxBuffer: 2 ** 28, stdio: 'pipe' });

/** The commit before the one that set the current version. */
function findPrevious(): string | undefined {
  try {
    const setting = git('log', '-1', '--format=%H', `-S'${version}'`, '--', 'src/server/version.ts').toString().trim();
    const commit = process.env.COPYSET_PREVIOUS ?? `${setting}^`;
    const hasNodes = git('ls-tree', commit, 'src/cluster', 'src/store/cluster').length > 0;
    return hasNodes ? commit : undefined;
  } catch {
    return undefined;
  }
}

const previous = findPrevious();
const whyNoPrevious = previous === undefined ? 'the history has no previous version with nodes' : undefined;
const missing = isFullRun ? (whyNoPrevious ?? whyNoEtcd()) : 'only in a full run';

/** Returns the directory of the previous version's program. */
async function unpackPrevious(site: ServedSite): Promise<string> {
  const old = join(site.folder, 'previous/');
  await mkdir(old);
  execFileSync('tar', ['-x', '-C', old], { input: git('archive', previous ?? '') });
  await symlink(join(root, 'node_modules'), join(old, 'node_modules'));
  return old;
}

type Load = { readonly clients: () => readonly S3Client[]; readonly signal: AbortSignal };

/** Overwrites and reads its own keys. A request that fails is sent to the next node once, as a load balancer would. */
async function runClient(name: string, { clients, signal }: Load) {
  const result = { requests: 0, retries: 0, failures: [] as string[] };
  const send = async (request: (client: S3Client) => Promise<unknown>) => {
    const clientAt = (offset: number) => clients()[(result.requests + offset) % clients().length] as S3Client;
    result.requests += 1;
    await request(clientAt(0))
      .catch(() => {
        result.retries += 1;
        return request(clientAt(1));
      })
      .catch((error: Error) => result.failures.push(error.message));
  };
  for (let turn = 0; !signal.aborted && result.failures.length === 0; turn++) {
    const [key, body] = [`${name}/${turn % 20}`, randomBytes(turn % 10 === 0 ? 2_000_000 : 10_000)];
    await send((client) => client.put('models', key, body));
    await send(async (client) => {
      if ((await client.get('models', key))?.body.equals(body) !== true) result.failures.push(`${key} is wrong`);
    });
    await wait(20);
  }
  return result;
}

describe.skipIf(missing !== undefined)(`a rolling upgrade${missing ? `, skipped: ${missing}` : ''}`, () => {
  const catalog = withEtcd();

  test('and the way back cause no error for a client that retries once', async () => {
    await using site = await ServedSite.create(catalog('upgrade'));
    const old = await unpackPrevious(site);
    const ports = await freePorts(3);
    const start = (at: number, program: string) =>
      site.start(`node${at}`, { root: program, args: ['--volumes', '2', '--listen', `127.0.0.1:${ports[at]}`] });
    const nodes = await Promise.all(ports.map((_, at) => start(at, old)));
    const expectObjects = await fill(nodes[0] as ServedNode);
    await untilSettled(nodes[0] as ServedNode);

    const done = new AbortController();
    const load = { clients: () => nodes.map(({ client }) => client), signal: done.signal };
    const running = Promise.all(['a', 'b', 'c'].map((name) => runClient(name, load)));
    try {
      for (const program of [root, old]) {
        for (const at of nodes.keys()) {
          await nodes[at]?.stop();
          const node = await start(at, program);
          nodes[at] = node;
          await untilSettled(node, { problems: [], survives: { nodesForWrites: 1 } });
          await expectObjects(node);
        }
        const versions = (await nodes[0]?.status())?.nodes?.map((node) => node.version === version);
        expect(versions).toEqual(nodes.map(() => program === root));
      }
    } finally {
      done.abort();
    }
    const results = await running;
    console.log(JSON.stringify(results));
    expect(results.flatMap(({ failures }) => failures)).toEqual([]);
    expect(Math.min(...results.map(({ retries }) => retries))).toBeGreaterThan(0);
  });

  test('allows an erasure code once all nodes are new, and then restarts each node without an error', async () => {
    await using site = await ServedSite.create(catalog('coded'));
    const old = await unpackPrevious(site);
    const start = (at: number, program = root) => site.start(`node${at}`, { root: program, args: ['--volumes', '2'] });
    const nodes = await Promise.all([start(0, old), start(1, old), start(2, old)]);
    const expectObjects = await fill(nodes[0]);
    const restart = async (at: number) => {
      await untilSettled(nodes[0], { problems: [], survives: { nodesForWrites: 1 } });
      await nodes[at]?.stop();
      const other = nodes[(at + 1) % nodes.length] as ServedNode;
      await other.client.put('models', `without-${at}`, randomBytes(500_000));
      await expectObjects(other);
      nodes[at] = await start(at);
    };
    const convert = () => commandOn(nodes[0], 'bucket', 'placement', 'models', '--erasure', '3+3');
    for (const at of [0, 1]) await restart(at);
    expect((await convert()).text).toContain('node2');
    await restart(2);
    await expect.poll(convert, { timeout: 90_000 }).toMatchObject({ code: 0 });
    for (const at of nodes.keys()) await restart(at);
    await nodes[2].stop();
    await expect(start(2, old)).rejects.toThrow(/newer|format/);
  });
});
