/** A site and one member of its fleet, each in its own process. No relay of the caller's process is between them. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { present } from '../../../src/base/assert.ts';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import { readDevGrant } from '../../../src/store/startup/dev-directory.ts';
import type { FleetReady } from '../dev-fleet.ts';
import { startDev } from '../dev-process.ts';
import { Tenant } from './tenant.ts';

export type SharedSite = Awaited<ReturnType<typeof startSharedSite>>;

type TeamOptions = { readonly denied?: string; readonly maxRequests?: number; readonly maxWriteBytes?: number };

/** `args` are further options of `copyset dev`. `await using` ends the processes and deletes their data. */
export async function startSharedSite(...args: readonly string[]) {
  await using stack = new AsyncDisposableStack();
  const folder = await mkdtemp(join(tmpdir(), 'copyset-shared-'));
  stack.defer(() => rm(folder, { recursive: true, force: true, maxRetries: 10 }));
  const options = ['--volumes', '1', '--replicas', '1', '--audit-writes', 'on', '--differences', 'always'];
  const start = () => startDev(folder, '--edges', '1', ...options, ...args);
  let dev = await start();
  stack.defer(async () => void (await dev.end()));
  const admin = connectAdmin(folder);
  const grant = present(await readDevGrant(folder), "the edge's grant");
  const running = stack.move();
  return {
    admin,
    grant,
    /** The member caches this bucket. */
    bucket: (dev.ready as FleetReady).bucket,
    /** The parent process, which has the logs of both servers. */
    dev: () => dev,
    servers: () => ({ site: dev.ready, member: present((dev.ready as FleetReady).members[0], 'a member') }),
    /** The servers get new ports. */
    async restart() {
      await dev.end();
      dev = await start();
    },
    /** Returns a client of the site that may do everything, except to the resource `denied`. */
    async addTeam(name: string, { denied, ...limits }: TeamOptions = {}): Promise<Tenant> {
      const Statement = [{ Effect: 'Allow', Action: 's3:*', Resource: '*' }];
      if (denied !== undefined) Statement.push({ Effect: 'Deny', Action: 's3:*', Resource: `arn:aws:s3:::${denied}` });
      const key = await admin.createKey({ name, policy: JSON.stringify({ Statement }), ...limits });
      return new Tenant(dev.ready.endpoint, key);
    },
    [Symbol.asyncDispose]: () => running.disposeAsync(),
  };
}

/** Adds up the series of a metric that have all these labels, such as `op="GetObject"`. */
export async function sumOfMetric(server: { readonly metrics: string }, name: string, ...labels: readonly string[]) {
  const lines = (await (await fetch(new URL('/metrics', server.metrics))).text()).split('\n');
  const series = lines.filter((line) => line.startsWith(`${name}{`) && labels.every((label) => line.includes(label)));
  return series.reduce((sum, line) => sum + Number(line.split(' ').at(-1)), 0);
}
