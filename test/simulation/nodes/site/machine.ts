/** A machine of a site. It has disks and a wall clock, and runs the process of one node. */
import { present } from '../../../../src/base/assert.ts';
import type { CallOptions } from '../../../../src/base/async/abort.ts';
import { type Clock, steadyClock } from '../../../../src/base/clock.ts';
import { CopysetError, throwIfBug } from '../../../../src/base/errors.ts';
import { FaultSchedule } from '../../../../src/base/fault-schedule.ts';
import type { StoreId } from '../../../../src/contracts/storage/ids.ts';
import { withDiskFaults } from '../../../../src/store/disk/faults/faulty-disk.ts';
import { MemoryDisk } from '../../../../src/store/disk/memory/memory-disk.ts';
import { type KnownVolume, writeStoreFile } from '../../../../src/store/startup/directory/store-file.ts';
import { hdfsDriver, type VolumeDriver } from '../../../../src/store/startup/volumes/volume-drivers.ts';
import {
  createFileVolume,
  openFileVolume,
  readVolumeIdentity,
} from '../../../../src/store/volume/file/open-file-volume.ts';
import { openHdfsVolume } from '../../../../src/store/volume/hdfs/open-hdfs-volume.ts';
import { Killed } from '../../model/violation.ts';
import type { IndexedVolume } from '../check/copy-ledger.ts';
import { Process } from '../process.ts';
import type { World } from '../world.ts';
import type { Catalog } from './catalog.ts';
import type { Engine } from './engine.ts';
import { catalogUrl, type Node, type NodeHardware, startNode } from './node.ts';
import type { NodePorts } from './node-ports.ts';
import type { Production } from './server-jobs.ts';

export type MachinePlan = { readonly name: string; readonly disks: number; readonly rack?: string | undefined };

/** The rest of the site, as a machine sees it. */
export type Surroundings = {
  readonly world: World;
  readonly catalog: Catalog;
  readonly ports: NodePorts;
  readonly engines: readonly Engine[];
  readonly engineVolumes: readonly string[];
  readonly production?: Production | undefined;
  /** Called when a process has become the owner of a volume. `host` is the machine or engine that stores it. */
  readonly onOpened: (volume: IndexedVolume, host: string) => void;
};

export type Request<T> = (node: Node, call: CallOptions) => Promise<T>;

const home = '/data';
const volumeLimits = { segmentBytes: 64 * 1024, minGarbageBytes: 32 * 1024, batchBytes: 16 * 1024 };
const restartMs = 200;

export class Machine {
  readonly name: string;
  readonly rack: string | undefined;
  readonly #diskFaults: FaultSchedule;
  readonly #brokenDisks = new Map<string, FaultSchedule>();
  readonly #site: Surroundings;
  #disks: ReadonlyMap<string, MemoryDisk>;
  #clockErrorMs: number | undefined;
  #stalledUntilMs = 0;
  #process: Process | undefined;
  #node: Node | undefined;
  #restart = Promise.withResolvers<void>();
  readonly #onDeath = new Set<(error: Error) => void>();

  constructor(site: Surroundings, { name, disks, rack }: MachinePlan) {
    this.#site = site;
    this.name = name;
    this.rack = rack;
    const paths = [home, ...Array.from({ length: disks }, (_, at) => `/${name}/disk${at + 1}`)];
    this.#disks = new Map(paths.map((root) => [root, new MemoryDisk({ root })]));
    const seed = site.world.random.integer(2 ** 32);
    this.#diskFaults = new FaultSchedule({ seed, rates: { 'sync:delay': 1 }, maxDelayMs: 4 });
  }

  /** Undefined while the machine is down. */
  get process(): Process | undefined {
    return this.#process;
  }

  /** Undefined unless the node has started and accepts requests. It may be paused or have lapsed. */
  get node(): Node | undefined {
    return this.#node;
  }

  get wasClockWrong(): boolean {
    return this.#clockErrorMs !== undefined;
  }

  /** Sets the wall clock ahead of the true time, or behind it if `errorMs` is negative. */
  setClock(errorMs: number): void {
    this.#clockErrorMs = errorMs;
  }

  /** Syncs that begin in this time do not finish before its end. */
  stallDisks(forMs: number): void {
    this.#stalledUntilMs = this.#site.world.nowMs + forMs;
  }

  /** Prepares the data directory. A node would otherwise look for it on the real disk. */
  install(storeId: StoreId): Promise<void> {
    const file = { storeId, initialised: false, volumes: [], catalog: catalogUrl };
    return writeStoreFile(present(this.#disks.get(home), 'the data directory'), file);
  }

  /** Leaves the disks as the first start of a node does. The caller adds the volumes to the catalog. */
  async installWithVolumes(storeId: StoreId): Promise<KnownVolume[]> {
    const { clock, random } = this.#site.world;
    const volumes: KnownVolume[] = [];
    for (const [path, disk] of this.#disks)
      if (path !== home)
        volumes.push({ id: (await createFileVolume({ disk, storeId, clock, random })).volumeId, path });
    const file = { storeId, initialised: true, volumes, catalog: catalogUrl, node: this.name };
    await writeStoreFile(present(this.#disks.get(home), 'the data directory'), file);
    return volumes;
  }

  /** From now on, every call to this disk fails. */
  breakDisk(path: string): void {
    this.#brokenDisks.set(path, new FaultSchedule({ seed: 0, rates: { '*:error': 1 } }));
  }

  boot(): void {
    if (this.#process !== undefined) return;
    const { world } = this.#site;
    const wallMs = () => world.clock.wallMs() + (this.#clockErrorMs ?? 0);
    this.#process = new Process(world.time, { name: this.name, wallMs });
    world.watch(this.#serve(this.#process));
  }

  /** Kills the process. After a power cut, unsynced writes may be lost or torn. */
  crash({ cutsPower }: { readonly cutsPower: boolean }): void {
    const { random } = this.#site.world;
    this.#process?.kill();
    this.#process = undefined;
    this.#node = undefined;
    const after = (disk: MemoryDisk) => (cutsPower ? disk.powerCut(random) : disk.crash());
    this.#disks = new Map([...this.#disks].map(([path, disk]) => [path, after(disk)]));
    for (const reject of this.#onDeath) reject(new Killed(`${this.name} has crashed`));
  }

  /** Stops the node cleanly and starts it again. */
  restart(): void {
    this.#process?.run(() => this.#restart.resolve());
  }

  /** Sends a client's request to the node. The client gives up after `timeoutMs`, with `timeout`. */
  async request<T>(request: Request<T>, timeoutMs: number): Promise<T> {
    const [node, abort] = [this.#node, new AbortController()];
    if (node === undefined) throw new CopysetError('not_serving', `${this.name} refuses the connection`);
    const { promise, resolve, reject } = Promise.withResolvers<T>();
    const cancel = this.#site.world.clock.timer(timeoutMs, () => {
      reject(new CopysetError('timeout', `${this.name} did not answer`));
      node.process.run(() => abort.abort());
    });
    this.#onDeath.add(reject);
    node.process.run(() => void node.serve((call) => request(node, call), abort).then(resolve, reject));
    try {
      return await promise;
    } finally {
      cancel();
      this.#onDeath.delete(reject);
    }
  }

  /** Like cli/server/serving.ts, this starts the node again whenever it was expelled or could not start. */
  async #serve(process: Process): Promise<void> {
    const { world } = this.#site;
    for (const hardware = this.#hardware(process); ; await process.sleep(restartMs)) {
      await using stack = new AsyncDisposableStack();
      try {
        const node = await startNode(stack, world, hardware);
        this.#node = node;
        this.#restart = Promise.withResolvers();
        world.note(`${this.name} serves`);
        const failure = await Promise.race([node.failed, this.#restart.promise]);
        if (failure !== undefined) world.tally.happened('node', 'expelled and rejoined');
        world.note(`${this.name} stops: ${failure?.message ?? 'it was asked to'}`);
        this.#node = undefined;
      } catch (error) {
        throwIfBug(error);
        world.note(`${this.name} does not start: ${String(error)}`);
      }
    }
  }

  #hardware(process: Process): NodeHardware {
    const { catalog, ports, engineVolumes, production } = this.#site;
    const paths = [...this.#disks.keys()].filter((path) => path !== home);
    return {
      process,
      rack: this.rack,
      production,
      home: present(this.#disks.get(home), 'the data directory'),
      initialVolumes: [...paths, ...engineVolumes].map((path) => ({ path })),
      drivers: { '': this.#diskDriver(process), hdfs: this.#engineDriver(process) },
      environment: {
        systemClock: process,
        openDatabase: async () => {
          const kv = catalog.connect(process);
          return { kv, close: () => kv.close() };
        },
        listenRpc: async ({ callee }) => ports.listen(process, callee),
        connectRpc: (options) => ports.connect(process, options),
      },
    };
  }

  #diskDriver(process: Process): VolumeDriver {
    const disks = this.#disks;
    const stallMs = () => Math.max(0, this.#stalledUntilMs - this.#site.world.nowMs);
    const clock: Clock = { ...steadyClock(process), sleep: (ms, call) => process.sleep(ms + stallMs(), call) };
    const mount = (path: string) => {
      const disk = disks.get(path);
      if (disk === undefined) throw new CopysetError('disk.not_found', `${this.name} has no ${path}`);
      const schedule = () => this.#brokenDisks.get(path) ?? this.#diskFaults;
      return withDiskFaults(disk, {
        clock,
        get schedule() {
          return schedule();
        },
      });
    };
    return {
      create: async (path, volume) => createFileVolume({ ...volume, disk: mount(path) }),
      identify: async (path) => readVolumeIdentity(mount(path)),
      open: async (path, options) => {
        const volume = await openFileVolume({ ...options, disk: mount(path), limits: volumeLimits });
        this.#site.onOpened(volume, this.name);
        return volume;
      },
    };
  }

  #engineDriver(process: Process): VolumeDriver {
    const locate = (url: string) => {
      const { host, pathname: root } = new URL(url);
      return {
        engine: present(
          this.#site.engines.find((engine) => engine.host === host),
          url,
        ),
        root,
      };
    };
    const connect = async (url: string) => {
      const { engine, root } = locate(url);
      return { place: { client: engine.connect(process), root }, capacityBytes: 2 ** 40 };
    };
    const open: VolumeDriver['open'] = (url, options) => {
      const observing = hdfsDriver(connect, async (opening) => {
        const volume = await openHdfsVolume(opening);
        const { engine, root } = locate(url);
        if (engine.ownerOf(root) === process) this.#site.onOpened(volume, engine.host);
        return volume;
      });
      return observing.open(url, options);
    };
    return { ...hdfsDriver(connect), open };
  }
}
