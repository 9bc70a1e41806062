/**
 * nginx and HAProxy in front of a site that changes under load. Each has its own `copyset balancer --watch`, and both
 * serve at the same time. The watchers have only a read-only key, and the node that they ask first is the one that
 * fails.
 */
import { GetObjectCommand, PutObjectCommand } from '@aws-sdk/client-s3';
import { describe, expect, onTestFailed, onTestFinished, test } from 'vitest';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import { describePool } from '../../../src/clients/balancer/pool.ts';
import type { WatchEvent } from '../../../src/clients/balancer/watch.ts';
import { startEtcd, whyNoEtcd } from '../../../tools/engines/etcd.ts';
import { patiently } from '../../store/cluster/machines/site.ts';
import { type ServedNode, ServedSite } from '../../store/cluster/served-site.ts';
import { CopysetProgram } from '../../support/dev-process.ts';
import { sized } from '../../support/size.ts';
import { programsOf } from './conda.ts';
import { countReads, proxyNames, RunningProxy, tlsClient, whyNoProxies, withReadOnlyKey } from './proxy.ts';

const missing = whyNoProxies() ?? whyNoEtcd() ?? (await useNewNginx());
const clientsAtOnce = 16;

/** Debian's nginx is too old to keep idle connections during a reload. Returns the reason if no newer one is found. */
async function useNewNginx(): Promise<string | undefined> {
  const found = await programsOf('nginx', ['nginx=1.31']);
  if ('missing' in found) return found.missing;
  process.env.PATH = `${found.bin}:${process.env.PATH}`;
  return undefined;
}

/** Clients that write objects and read them back. They repeat a failed request once. */
class Load implements AsyncDisposable {
  readonly failures: string[] = [];
  sent = 0;
  retried = 0;
  #isStopped = false;
  readonly #running: Promise<unknown>;

  constructor(name: string, { endpoint }: RunningProxy, site: ServedSite) {
    const client = tlsClient(endpoint, site.key, 2);
    const work = async (_: unknown, worker: number) => {
      const object = { Bucket: 'bucket', Key: `${name}/${worker}` };
      while (!this.#isStopped) {
        const content = String(this.sent);
        try {
          const put = await client.send(new PutObjectCommand({ ...object, Body: content }));
          const got = await client.send(new GetObjectCommand(object));
          expect(await got.Body?.transformToString()).toBe(content);
          this.retried += [put, got].filter(({ $metadata }) => $metadata.attempts === 2).length;
        } catch (error) {
          this.failures.push(`${name}, request ${this.sent}: ${String(error)}`);
        }
        this.sent += 2;
      }
    };
    this.#running = Promise.all(Array.from({ length: clientsAtOnce }, work)).finally(() => client.destroy());
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isStopped = true;
    await this.#running;
  }
}

/** The nodes of the latest configuration that the watcher has installed. */
function installedBy({ out }: CopysetProgram): string | undefined {
  const events = out
    .split('\n')
    .slice(0, -1)
    .map((line) => JSON.parse(line) as WatchEvent);
  return events.flatMap((event) => (event.event === 'reloaded' ? describePool(event.pool) : [])).at(-1);
}

/** Returns `started` as soon as the drain has taken effect, and otherwise why it has failed. */
async function startDrain({ directory }: ServedNode, node: string): Promise<string> {
  const admin = connectAdmin(directory);
  for await (const { error } of admin.drainNode({ node })) {
    if (error !== undefined) return error;
    if ((await admin.listBackends()).some(({ isLeaving }) => isLeaving)) break;
  }
  return 'started';
}

describe.skipIf(missing)(`a site behind proxies${missing ? `, skipped: ${missing}` : ''}`, () => {
  // Each proxy gets at least this many requests, and more until the site has stopped changing.
  // A node that hangs keeps its connections open. nginx cannot end the requests that wait for it.
  const cases = [
    { signal: 'SIGKILL', names: proxyNames, requests: sized({ sample: 400, full: 10_000 }) },
    { signal: 'SIGSTOP', names: ['haproxy'], requests: 400 },
  ] as const;

  test.each(cases)(
    'clients that retry once see no error: a node is added, one drained, one gets $signal',
    async ({ signal, names, requests }) => {
      const etcd = await startEtcd();
      onTestFinished(() => etcd.stop());
      await using site = await ServedSite.create(`etcd://${etcd.endpoint}/copyset`);
      const start = (name: string) => site.start(name, { args: ['--volumes', '1', '--threads', '0'] });
      const [first, second, third] = await Promise.all([start('node1'), start('node2'), start('node3')]);
      await first.client.createBucket('bucket');
      const under = await withReadOnlyKey(first.directory);
      const adminUrls = [first, second, third].map(({ admin }) => admin).join();

      await using running = new AsyncDisposableStack();
      const watchers: CopysetProgram[] = [];
      const loads: Load[] = [];
      for (const name of names) {
        const servers = [{ ...first, endpoint: (await first.status()).endpoint }];
        const proxy = running.use(await RunningProxy.start(name, { folder: site.folder, servers }));
        const watcher = new CopysetProgram([...proxy.watchCommand, '--admin-url', adminUrls], { under });
        running.defer(() => watcher.signal('SIGKILL'));
        onTestFailed(() => void process.stderr.write(watcher.out + watcher.err));
        watchers.push(watcher);
        loads.push(running.use(new Load(name, proxy, site)));
      }
      /** Waits until all proxies have these nodes, and have served a quarter of the requests with them. */
      const serveWith = async (nodes: string) => {
        await expect.poll(() => watchers.map(installedBy), patiently).toEqual(names.map(() => nodes));
        const goals = loads.map((load) => ({ load, sent: load.sent + requests / 4 }));
        await expect.poll(() => goals.every(({ load, sent }) => load.sent >= sent), { timeout: 600_000 }).toBe(true);
      };
      const readsAt = ({ metrics }: ServedNode) => countReads(metrics);

      await serveWith('node1, node2, node3');
      const fourth = await start('node4');
      await serveWith('node1, node2, node3, node4');
      await expect.poll(() => readsAt(fourth)).toBeGreaterThan(0);

      // The site refuses the drain while it cannot use the disk of the new node.
      await expect.poll(() => startDrain(third, 'node2'), { timeout: 600_000, interval: 1_000 }).toBe('started');
      await serveWith('node1, node2 (drained), node3, node4');
      const readsWhenDrained = await readsAt(second);

      first.program.signal(signal);
      const failedAtMs = performance.now();
      await serveWith('node2 (drained), node3, node4');
      expect(await readsAt(second)).toBe(readsWhenDrained);
      await running.disposeAsync();
      // A request that had waited for the node until the proxy's timeout would have taken five minutes.
      if (signal === 'SIGSTOP') expect(performance.now() - failedAtMs).toBeLessThan(290_000);
      expect(loads.flatMap(({ failures }) => failures)).toEqual([]);
      console.log(loads.map(({ sent, retried }, at) => ({ proxy: names[at], sent, retried })));
    },
  );
});
