/** Starts a real Ceph cluster with an S3 gateway (RGW) on the loopback address. */
import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { systemClock } from '../../src/base/clock.ts';
import { systemRandom } from '../../src/base/random.ts';
import { openS3Client } from '../../src/clients/s3/open-s3-client.ts';
import { freePort, freePorts, hasEnded, kill } from './child.ts';
import { whyNotInstalled } from './debian.ts';
import type { Engine } from './engine.ts';

export type CephSize = {
  readonly monitors: number;
  readonly osds: number;
  /** The OSDs store their data in files instead of memory, so that it survives when they are killed. Starts slowly. */
  readonly onDisk?: boolean;
};

export type RunningCeph = {
  /** URL of an empty volume, in a bucket of its own. */
  readonly volume: string;
  readonly endpoint: string;
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
  /** Output of `ceph ARGS -f json`. */
  ceph(...args: readonly string[]): Promise<unknown>;
  /** Overwrites some bytes of the S3 object whose key contains this text, below the gateway. */
  corrupt(key: string, at: number): Promise<void>;
  /** Kills the daemon: `mon.a` or `osd.0`. */
  kill(daemon: string): Promise<void>;
  /** Starts it again. Without `onDisk`, an OSD comes back empty and is filled from the others. */
  restart(daemon: string): void;
  /** Kills all daemons at once, as a power failure does. */
  killAll(): Promise<void>;
  /** Starts all daemons again and waits until they are ready. */
  restartAll(): Promise<void>;
  stop(): Promise<void>;
};

const programs = [
  ['ceph-mon', 'ceph-mon'],
  ['ceph-osd', 'ceph-osd'],
  ['radosgw', 'radosgw'],
  ['ceph', 'ceph-common'],
] as const;
const accessKeyId = 'COPYSETCEPH000000001';
const secretAccessKey = 'copyset0ceph000000000000000000000000001';
/** It ends if the OSDs are too slow when it starts, and is then started again. */
const gateway = 'gateway';
const readyWithinMs = 120_000;
const pollMs = 100;
const maxOutputBytes = 64 * 2 ** 20;
const run = promisify(execFile);

export function whyNoCeph(): string | undefined {
  return programs.map(([program, name]) => whyNotInstalled(program, name)).find((reason) => reason !== undefined);
}

export const ceph: Engine = {
  whyMissing: whyNoCeph,
  start: async () => {
    const running = await startCeph({ monitors: 3, osds: 3 }, 7480);
    return { options: { volumes: [running.volume] }, stop: () => running.stop() };
  },
};

export async function startCeph(size: CephSize, preferredPort = 0): Promise<RunningCeph> {
  const folder = await mkdtemp(join(tmpdir(), 'copyset-ceph-'));
  const port = await freePort(preferredPort);
  const endpoint = `http://127.0.0.1:${port}`;
  const credentials = join(folder, 'credentials');
  const cluster = new Cluster(folder, port, size);
  try {
    await cluster.start();
    const keys = `[default]\naws_access_key_id = ${accessKeyId}\naws_secret_access_key = ${secretAccessKey}\n`;
    await writeFile(credentials, keys, { mode: 0o600 });
    await createBucket(endpoint, 'copyset');
  } catch (error) {
    await cluster.stop();
    throw error;
  }
  return {
    volume: `s3://copyset/v1?endpoint=${endpoint}&credentials=${credentials}&copies=${Math.min(size.osds, 3)}`,
    endpoint,
    accessKeyId,
    secretAccessKey,
    ceph: (...args) => cluster.ceph(args),
    corrupt: (key, at) => cluster.corrupt(key, at),
    kill: (daemon) => cluster.kill(daemon),
    restart: (daemon) => cluster.restart(daemon),
    killAll: () => cluster.killAll(),
    restartAll: () => cluster.restartAll(),
    stop: () => cluster.stop(),
  };
}

async function createBucket(endpoint: string, name: string): Promise<void> {
  const credentials = { accessKeyId, secretAccessKey };
  const client = openS3Client({ endpoint, credentials, clock: systemClock, random: systemRandom });
  await client.createBucket(name);
  client.close();
}

class Cluster {
  readonly #folder: string;
  readonly #port: number;
  readonly #size: CephSize;
  readonly #config: string;
  readonly #keyring: string;
  readonly #commands = new Map<string, readonly [program: string, ...args: string[]]>();
  readonly #daemons = new Map<string, ChildProcess>();

  constructor(folder: string, port: number, size: CephSize) {
    this.#folder = folder;
    this.#port = port;
    this.#size = size;
    this.#config = join(folder, 'ceph.conf');
    this.#keyring = join(folder, 'keyring');
  }

  async start(): Promise<void> {
    const { monitors, osds } = this.#size;
    const id = randomUUID();
    const ports = await freePorts(2 * monitors);
    const names = Array.from({ length: monitors }, (_, at) => String.fromCharCode('a'.charCodeAt(0) + at));
    const addresses = names.map((_, at) => `[v2:127.0.0.1:${ports[2 * at]},v1:127.0.0.1:${ports[2 * at + 1]}]`);
    await writeFile(this.#config, this.#configOf(id, addresses));
    await this.#createKeys(osds);
    await this.#startMonitors(id, names, addresses);
    await Promise.all(Array.from({ length: osds }, (_, osd) => this.#startOsd(osd)));
    await this.#osdsUp();
    this.#launch(gateway, 'radosgw', '-n', 'client.rgw', '--rgw-data', join(this.#folder, 'rgw'));
    await this.#gatewayUp();
    const user = ['--uid=copyset', '--display-name=copyset', `--access-key=${accessKeyId}`];
    await this.output('radosgw-admin', ['user', 'create', ...user, `--secret-key=${secretAccessKey}`]);
  }

  #monitorsUp(): Promise<void> {
    return this.#until(
      async () => ((await this.ceph(['quorum_status'])) as Quorum).quorum.length === this.#size.monitors,
    );
  }

  #osdsUp(): Promise<void> {
    return this.#until(async () => ((await this.ceph(['osd', 'stat'])) as OsdStat).num_up_osds === this.#size.osds);
  }

  #gatewayUp(): Promise<void> {
    return this.#until(async () => {
      if (hasEnded(this.#daemons.get(gateway) as ChildProcess)) this.restart(gateway);
      return (await fetch(`http://127.0.0.1:${this.#port}`)).ok;
    });
  }

  /** Short timeouts, so that failures are noticed within seconds. */
  #configOf(id: string, addresses: readonly string[]): string {
    const folder = this.#folder;
    const { osds, onDisk = false } = this.#size;
    return `
[global]
fsid = ${id}
mon host = ${addresses.join(',')}
public addr = 127.0.0.1
cluster addr = 127.0.0.1
keyring = ${this.#keyring}
run dir = ${folder}
crash dir = ${folder}
admin socket = ${folder}/$name.asok
log file = ${folder}/$name.log
auth allow insecure global id reclaim = false
osd pool default size = ${Math.min(osds, 3)}
osd pool default min size = ${osds < 3 ? 1 : 2}
osd pool default pg num = 8
osd pool default pgp num = 8
osd pool default pg autoscale mode = off
osd crush chooseleaf type = 0
mon max pg per osd = 2000
mon allow pool size one = true
[mon]
mgr initial modules =
mon data avail warn = 2
mon data avail crit = 1
mon osd min down reporters = 1
mon osd reporter subtree level = osd
mon lease = 1
mon election timeout = 2
paxos propose interval = 0.05
paxos min wait = 0.01
[osd]
osd objectstore = ${onDisk ? 'bluestore' : 'memstore'}
memstore device bytes = 4294967296
bluestore block size = 17179869184
bluestore cache autotune = false
bluestore cache size = 67108864
osd heartbeat interval = 1
osd heartbeat grace = 4
osd op num shards = 2
[client.rgw]
rgw frontends = beast endpoint=127.0.0.1:${this.#port}
rgw thread pool size = 32
rgw dynamic resharding = false
rgw gc max objs = 3
rgw lc max objs = 3
`;
  }

  async #createKeys(osds: number): Promise<void> {
    const everything = { mon: 'allow *', osd: 'allow *', mgr: 'allow *' };
    const keys: Record<string, Readonly<Record<string, string>>> = {
      'mon.': { mon: 'allow *' },
      'client.admin': everything,
      'client.rgw': everything,
    };
    for (let osd = 0; osd < osds; osd++) {
      keys[`osd.${osd}`] = { mon: 'allow profile osd', osd: 'allow *', mgr: 'allow profile osd' };
    }
    await run('ceph-authtool', ['-C', this.#keyring]);
    for (const [name, capabilities] of Object.entries(keys)) {
      const caps = Object.entries(capabilities).flatMap(([service, allowed]) => ['--cap', service, allowed]);
      await run('ceph-authtool', [this.#keyring, '--gen-key', '-n', name, ...caps]);
    }
  }

  async #startMonitors(id: string, names: readonly string[], addresses: readonly string[]): Promise<void> {
    const map = join(this.#folder, 'monmap');
    const members = names.flatMap((name, at) => ['--addv', name, addresses[at] as string]);
    const features = ['--set-min-mon-release', 'pacific', '--enable-all-features'];
    await run('monmaptool', ['--create', '--clobber', '--fsid', id, ...features, ...members, map]);
    await Promise.all(
      names.map(async (name) => {
        const data = ['-i', name, '--mon-data', join(this.#folder, `mon.${name}`)];
        await this.output('ceph-mon', ['--mkfs', ...data, '--monmap', map, '--keyring', this.#keyring]);
        this.#launch(`mon.${name}`, 'ceph-mon', ...data);
      }),
    );
    await this.#monitorsUp();
  }

  async #startOsd(osd: number): Promise<void> {
    const id = randomUUID();
    const folder = join(this.#folder, `osd.${osd}`);
    await mkdir(folder);
    const data = ['-i', `${osd}`, '--osd-data', folder];
    await this.ceph(['osd', 'new', id, `${osd}`]);
    await this.output('ceph-osd', [...data, '--mkfs', '--osd-uuid', id]);
    this.#launch(`osd.${osd}`, 'ceph-osd', ...data);
  }

  async ceph(args: readonly string[]): Promise<unknown> {
    const text = (await this.output('ceph', ['--connect-timeout', '5', ...args, '-f', 'json'])).toString();
    return text.trim() === '' ? undefined : JSON.parse(text);
  }

  async output(program: string, args: readonly string[]): Promise<Buffer> {
    const options = { encoding: 'buffer', maxBuffer: maxOutputBytes, timeout: readyWithinMs } as const;
    return (await run(program, ['-c', this.#config, ...args], options)).stdout;
  }

  async corrupt(key: string, at: number): Promise<void> {
    const inPool = ['-p', 'default.rgw.buckets.data'];
    const names = (await this.output('rados', [...inPool, 'ls'])).toString().split('\n');
    const name = names.find((each) => each.includes(key));
    if (name === undefined) throw new Error(`Ceph has no object ${key}`);
    const file = join(this.#folder, 'other-bytes');
    await writeFile(file, 'other bytes');
    await this.output('rados', [...inPool, 'put', name, file, '--offset', `${at}`]);
  }

  #launch(name: string, program: string, ...args: readonly string[]): void {
    this.#commands.set(name, [program, '-f', '-c', this.#config, ...args]);
    this.restart(name);
  }

  restart(name: string): void {
    const [program, ...args] = this.#commands.get(name) ?? [name];
    this.#daemons.set(name, spawn(program, args, { stdio: 'ignore' }));
  }

  async kill(name: string): Promise<void> {
    const daemon = this.#daemons.get(name);
    if (daemon !== undefined) await kill(daemon);
  }

  async killAll(): Promise<void> {
    await Promise.all([...this.#daemons.values()].map(kill));
  }

  async restartAll(): Promise<void> {
    for (const name of this.#daemons.keys()) if (name !== gateway) this.restart(name);
    await this.#monitorsUp();
    await this.#osdsUp();
    await this.#gatewayUp();
  }

  async stop(): Promise<void> {
    await this.killAll();
    await rm(this.#folder, { recursive: true, force: true });
  }

  /** Repeats the check until it succeeds. Commands fail while there is no quorum. */
  async #until(check: () => Promise<boolean>): Promise<void> {
    for (const start = performance.now(); performance.now() < start + readyWithinMs; await sleep(pollMs)) {
      const ended = [...this.#daemons].find(([name, { exitCode }]) => name !== gateway && exitCode !== null);
      if (ended !== undefined) throw new Error(`${ended[0]} ended with exit code ${ended[1].exitCode}`);
      if (await check().catch(() => false)) return;
    }
    throw new Error(`Ceph did not start within ${readyWithinMs} ms`);
  }
}

type OsdStat = { readonly num_up_osds: number };
export type Quorum = { readonly quorum: readonly number[]; readonly quorum_leader_name: string };
