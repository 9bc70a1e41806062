/**
 * The interface to the machines of the whole-system test. They are either real processes in namespaces, or simulated.
 */
import type { Crossings, Distance } from '../../support/distance.ts';

export type Backend = 'real' | 'simulated';

/** The disk with the data directory and the files of a database. */
export const systemDisk = 'system';
/** The name of the file that has a node's options. Pasted commands find it through `COPYSET_CONFIG`. */
export const configFile = 'copyset.yaml';

/** Simulated machines have only `copyset` and `etcd`. The first argument of `postgres` is its directory. */
export type Server = {
  readonly program: 'copyset' | 'etcd' | 'postgres' | 'haproxy' | 'nginx';
  readonly args: readonly string[];
};

export type Exit = { readonly server: string; readonly code: number | null; readonly atMs: number };

export type CommandResult = { readonly code: number | 'interrupted'; readonly out: string; readonly err: string };

/** Describes how a disk misbehaves. `errorRates` has the share of the calls of each kind that fail. */
export type DiskDefect = {
  readonly isHung?: boolean;
  readonly delayMs?: number;
  readonly errorRates?: { readonly read?: number; readonly write?: number; readonly sync?: number };
};

/** A machine with disks, a clock, and servers that start when it boots. A new one is down, and has no disk. */
export interface Host {
  readonly name: string;
  readonly address: string;
  readonly state: 'running' | 'paused' | 'down';
  /** The servers that `boot` starts, by the names of their logs. */
  readonly servers: Map<string, Server>;
  /** The size of each disk in MiB, by its name. A disk is mounted at `path(name)`. */
  readonly disks: ReadonlyMap<string, number>;
  /** The servers that have exited without being stopped. */
  readonly exits: readonly Exit[];
  readonly clockAheadMs: number;
  /** Every call of `setClock`, with its true time. */
  readonly clockSettings: readonly { readonly atMs: number; readonly aheadMs: number }[];

  /** The path of a file as the machine's programs see it. */
  path(...parts: string[]): string;
  /** The path under which the test reaches the same file. */
  outerPath(...parts: string[]): string;
  /** The path of the file `HOST.SERVER.log`, which is among the logs of the run. */
  logOf(server: string): string;

  /** Starts the servers that do not run. */
  boot(): void;
  /** Kills all programs, including pasted commands. */
  kill(): Promise<void>;
  /** Kills all programs, and loses everything that they have not synced. */
  cutPower(): Promise<void>;
  /** Kills one server, and leaves it out of later boots. */
  uninstall(server: string): Promise<void>;
  /** Kills a program, even one that a server has started. Returns whether it was running. */
  killProgram(program: Server['program']): Promise<boolean>;
  pause(): void;
  resume(): void;
  /** Running programs notice the change within two seconds. */
  setClock(aheadMs: number): void;
  /** Pastes a line that begins with `copyset` into a shell on the machine, and presses Ctrl-C after `timeoutMs`. */
  paste(line: string, timeoutMs: number): Promise<CommandResult>;

  /** Mounts an empty disk. A former disk with that name fails, also for the programs that have files open on it. */
  installDisk(disk: string, sizeMiB: number): Promise<void>;
  /** Lets another program take all free space of the disk. */
  fillDisk(disk: string): Promise<void>;
  /** Gives back what `fillDisk` has taken, if anything. */
  freeDisk(disk: string): Promise<void>;
  /** Returns a function that ends the defect and returns the number of affected calls. Simulated machines only. */
  injectDefect(disk: string, defect: DiskDefect): () => number;
  /** Syncs the changes that the test has made through `outerPath`. */
  syncDisk(disk: string): Promise<void>;
  /** Copies the files of all disks into a new folder, as they are at one moment. */
  saveDisks(folder: string): Promise<void>;
  /** Replaces these disks by their copies from `saveDisks`, which are never full. The machine must be down. */
  restoreDisks(folder: string, disks: readonly string[]): Promise<void>;
  /** From now on, the machine's programs cannot reach the content of these shared folders. */
  hideFolders(folders: readonly string[]): Promise<void>;

  /** Like `etcdctl snapshot save` for the member on this machine. Returns false if it does not answer. */
  saveEtcd(file: string): Promise<boolean>;
  /** Like `etcdutl snapshot restore`. It replaces the directory that the flag `--data-dir=` names. */
  restoreEtcd(file: string, flags: readonly string[]): Promise<void>;
  /** Creates a database in the directory, unless it has one. Only real machines can do that. */
  createPostgres(directory: string): Promise<void>;
  /** Runs a file of the test with Node. Only real machines can do that. */
  runScript?(file: string, args: readonly string[]): Promise<void>;
}

/** Machines on a switch. The test reaches all of them, whatever is cut. */
export interface Network {
  /** All machines see the files in this folder. */
  readonly folder: string;
  /** The address at which the machines reach the test. */
  readonly ownAddress: string;

  add(name: string): Promise<Host>;
  /** Loses what was not synced in a shared folder. Only the simulation can do that. */
  cutPowerOfFolder?(folder: string): void;
  /** Packets in the other direction still arrive, so a request can take effect although its answer is lost. */
  dropPackets(from: readonly Host[], to: readonly Host[]): Promise<void>;
  /** Like a wrong firewall rule: connections that `from` opens or has opened hang, and those that `to` opens work. */
  blockConnections(from: readonly Host[], to: readonly Host[]): Promise<void>;
  /** Ends the effects of `dropPackets` and `blockConnections`. */
  heal(): Promise<void>;
  /** Limits the machine's link in both directions. `Infinity` ends the limit. */
  limit(host: Host, megabitsPerSecond: number): Promise<void>;
  /** Sets the distance between any two locations. Call it once, before `locate`. */
  setDistance(distance: Distance): Promise<void>;
  /** A machine without a location is close to all others, and so is the test. */
  locate(host: Host, location: string): Promise<void>;
  crossings(): Promise<Crossings>;
  /** Advances all clocks at once, as if every machine had been suspended. Only the simulation can do that. */
  leap?(ms: number): void;
}

/** No packet passes between the two groups. */
export async function partition(network: Network, left: readonly Host[], right: readonly Host[]): Promise<void> {
  await Promise.all([network.dropPackets(left, right), network.dropPackets(right, left)]);
}
