/**
 * Starts a real HDFS from Maven packages for tests and development: two NameNodes, one of them active, and DataNodes,
 * on the loopback address with their own temporary folder. The NameNodes share their edit log through a folder.
 */
import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, openSync } from 'node:fs';
import { cp, mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { hdfsServers, whyNoJava } from '../../test/api/s3/stock-clients/support/java-libraries.ts';
import { freePorts, kill } from './child.ts';
import type { Engine } from './engine.ts';
import { packageName, type Security, writeConfiguration, writeKeyStore } from './hdfs-configuration.ts';

export type RunningHdfs = {
  /** URL of an empty volume. */
  readonly volume: string;
  /** `host:port` of the NameNodes for WebHDFS. */
  readonly nameNodes: readonly string[];
  /** The same with HTTPS. Only with `security`. */
  readonly secureNameNodes: readonly string[];
  /** Flips a byte in all files of the DataNodes that contain these bytes, and returns their number. */
  corrupt(bytes: Uint8Array): Promise<number>;
  /** Kills a DataNode. HDFS notices after a few seconds. */
  killDataNode(at: number): Promise<void>;
  /** HDFS uses it again after a few seconds. */
  startDataNode(at: number): void;
  /**
   * Kills the active NameNode and makes the other one active. The killed one is started again as standby. `inBetween`
   * runs while neither is active.
   */
  failOver(inBetween?: () => Promise<void>): Promise<void>;
  /** The paths that a NameNode has deleted while it was active, according to its audit log. NameNode 0 begins. */
  deletedBy(nameNode: number): Promise<string[]>;
  /** Kills all servers at once, as a power failure does. */
  killAll(): Promise<void>;
  /** Starts all servers again and waits until they are ready. */
  restartAll(): Promise<void>;
  stop(): Promise<void>;
};

export type HdfsOptions = {
  readonly dataNodes?: number;
  readonly security?: Security;
  /** By default every user may do everything. Otherwise only the user of this process may. */
  readonly checksPermissions?: boolean;
};

/** It takes 8 seconds on an idle machine. */
const readyWithinMs = 300_000;
const pollMs = 200;

export const hdfs: Engine = {
  whyMissing: whyNoJava,
  start: async () => {
    const running = await startHdfs();
    return { options: { volumes: [running.volume] }, stop: () => running.stop() };
  },
};

/** Installs HDFS if possible. Returns undefined if it is available, otherwise the reason. */
export async function whyNoHdfs(): Promise<string | undefined> {
  const libraries = await hdfsServers();
  return 'missing' in libraries ? libraries.missing : undefined;
}

export async function startHdfs(options: HdfsOptions = {}): Promise<RunningHdfs> {
  const libraries = await hdfsServers();
  if ('missing' in libraries) throw new Error(libraries.missing);
  const folder = await mkdtemp(join(tmpdir(), 'copyset-hdfs-'));
  const hdfs = new Hdfs(folder, libraries.classpath, options);
  try {
    await hdfs.start();
    return hdfs;
  } catch (error) {
    await hdfs.stop();
    throw error;
  }
}

class Hdfs implements RunningHdfs {
  nameNodes: readonly string[] = [];
  secureNameNodes: readonly string[] = [];
  readonly #dataFolders: readonly string[];
  readonly #folder: string;
  readonly #classpath: string;
  readonly #servers = new Map<string, ChildProcess>();
  readonly #security: Security | undefined;
  readonly #checksPermissions: boolean;
  #active = 0;

  constructor(folder: string, libraries: string, { dataNodes = 3, security, checksPermissions = false }: HdfsOptions) {
    this.#folder = folder;
    this.#security = security;
    this.#checksPermissions = checksPermissions;
    this.#classpath = `${folder}/conf:${libraries}`;
    this.#dataFolders = Array.from({ length: dataNodes }, (_, at) => `${folder}/data${at}`);
  }

  get volume(): string {
    return `hdfs://${this.nameNodes.join()}/copyset?user=copyset`;
  }

  async start(): Promise<void> {
    const addresses = (await freePorts(6)).map((port) => `127.0.0.1:${port}`);
    const [http, https, rpc] = [addresses.slice(0, 2), addresses.slice(2, 4), addresses.slice(4)] as [
      string[],
      string[],
      string[],
    ];
    this.nameNodes = http;
    const configuration = `${this.#folder}/conf`;
    await writeConfiguration(
      configuration,
      { http, https, rpc, shared: `${this.#folder}/edits` },
      { security: this.#security, checksPermissions: this.#checksPermissions },
    );
    if (this.#security !== undefined) {
      this.secureNameNodes = https;
      await writeKeyStore(configuration, this.#security.certificate);
    }
    await this.#runToEnd(
      'server.namenode.NameNode',
      ['-format', '-nonInteractive'],
      nameNodeVariables(this.#folder, 0),
    );
    await cp(`${this.#folder}/name0`, `${this.#folder}/name1`, { recursive: true });
    await this.restartAll();
  }

  async restartAll(): Promise<void> {
    this.#startNameNode(0);
    this.#startNameNode(1);
    for (const at of this.#dataFolders.keys()) this.startDataNode(at);
    await this.#activate(this.#active);
    await this.#untilDataNodesLive(this.#dataFolders.length);
  }

  async killAll(): Promise<void> {
    await Promise.all([...this.#servers.values()].map(kill));
  }

  async killDataNode(at: number): Promise<void> {
    await kill(this.#servers.get(`data${at}`) as ChildProcess);
  }

  startDataNode(at: number): void {
    this.#launch(`data${at}`, 'server.datanode.DataNode', { 'data.folder': this.#dataFolders[at] as string });
  }

  async failOver(inBetween?: () => Promise<void>): Promise<void> {
    const before = this.#active;
    await kill(this.#servers.get(`name${before}`) as ChildProcess);
    await inBetween?.();
    await this.#activate(1 - before);
    this.#startNameNode(before);
  }

  async deletedBy(nameNode: number): Promise<string[]> {
    const log = await readFile(`${this.#folder}/name${nameNode}.log`, 'utf8');
    return Array.from(log.matchAll(/\tcmd=delete\tsrc=([^\t]*)/g), ([, path = '']) => path);
  }

  async corrupt(part: Uint8Array): Promise<number> {
    let corrupted = 0;
    for (const folder of this.#dataFolders) {
      for (const entry of await readdir(folder, { recursive: true, withFileTypes: true })) {
        if (!/^blk_\d+$/.test(entry.name)) continue;
        const path = join(entry.parentPath, entry.name);
        const bytes = await readFile(path).catch((error: NodeJS.ErrnoException) => {
          if (error.code === 'ENOENT') return Buffer.alloc(0); // DataNodes delete blocks in the background
          throw error;
        });
        const at = bytes.indexOf(part);
        if (at === -1) continue;
        bytes.writeUInt8(bytes.readUInt8(at) ^ 1, at);
        await writeFile(path, bytes);
        corrupted += 1;
      }
    }
    return corrupted;
  }

  async stop(): Promise<void> {
    await this.killAll();
    await rm(this.#folder, { recursive: true });
  }

  #startNameNode(at: number): void {
    this.#launch(`name${at}`, 'server.namenode.NameNode', nameNodeVariables(this.#folder, at));
  }

  /** A NameNode becomes active only on request. */
  async #activate(at: number): Promise<void> {
    await this.#until(`name${at}`, async () => (await this.#state(at, 'NameNodeStatus')) !== undefined);
    await this.#runToEnd(
      'tools.DFSHAAdmin',
      ['-transitionToActive', '--forceactive', `nn${at}`],
      nameNodeVariables(this.#folder, at),
    );
    this.#active = at;
  }

  #untilDataNodesLive(count: number): Promise<void> {
    return this.#until(`name${this.#active}`, async () => {
      const state = await this.#state(this.#active, 'FSNamesystemState');
      return state?.FSState === 'Operational' && state.NumLiveDataNodes === count;
    });
  }

  /** What the NameNode reports about itself; undefined if it does not respond. */
  async #state(at: number, bean: string): Promise<Record<string, unknown> | undefined> {
    try {
      const answer = await this.#get(`http://${this.nameNodes[at]}/jmx?qry=Hadoop:service=NameNode,name=${bean}`);
      return (JSON.parse(answer) as { readonly beans: Record<string, unknown>[] }).beans[0];
    } catch {
      return undefined; // not started yet
    }
  }

  async #get(url: string): Promise<string> {
    if (this.#security === undefined) return (await fetch(url)).text();
    const args = ['-sf', '--negotiate', '-u', ':', url.replace('127.0.0.1', 'localhost')];
    const { stdout } = await promisify(execFile)('curl', args, { env: this.#security.kerberos.environment });
    return stdout;
  }

  async #until(server: string, isTrue: () => Promise<boolean>): Promise<void> {
    for (const start = performance.now(); !(await isTrue());) {
      const failed = [...this.#servers].find(([, { exitCode }]) => exitCode !== null);
      if (failed === undefined && performance.now() < start + readyWithinMs) {
        await new Promise((resolve) => setTimeout(resolve, pollMs));
        continue;
      }
      const [name] = failed ?? [server];
      throw new Error(`HDFS did not start. Log of ${name}:\n${await this.#log(name)}`);
    }
  }

  async #log(name: string): Promise<string> {
    return (await readFile(`${this.#folder}/${name}.log`, 'utf8')).slice(-4000);
  }

  async #runToEnd(program: string, args: readonly string[], variables: Variables): Promise<void> {
    const child = this.#launch('tool', program, variables, args);
    const [code] = (await once(child, 'exit')) as [number | null];
    this.#servers.delete('tool');
    if (code !== 0) throw new Error(`${program} ${args.join(' ')} ended with ${code}:\n${await this.#log('tool')}`);
  }

  #launch(name: string, program: string, variables: Variables, args: readonly string[] = []): ChildProcess {
    const log = openSync(`${this.#folder}/${name}.log`, 'a');
    const { configurationFile, environment = process.env } = this.#security?.kerberos ?? {};
    const defined = Object.entries({
      ...variables,
      'java.io.tmpdir': this.#folder,
      ...(configurationFile !== undefined && { 'java.security.krb5.conf': configurationFile }),
    }).map(([key, value]) => `-D${key}=${value}`);
    const command = [...javaOptions, ...defined, '-cp', this.#classpath, `${packageName}.${program}`, ...args];
    const child = spawn('java', command, { stdio: ['ignore', log, log], env: environment });
    closeSync(log);
    this.#servers.set(name, child);
    return child;
  }
}

type Variables = Readonly<Record<string, string>>;

/** The first two lines make the JVMs start fast. Without the last option every call of WebHDFS fails. */
const javaOptions = [
  ...['-Xmx256m', '-XX:+UseSerialGC', '-XX:TieredStopAtLevel=1', '-XX:-UsePerfData', '-Xshare:auto'],
  ...['-XX:+UnlockDiagnosticVMOptions', '-XX:-BytecodeVerificationRemote'],
  '-Djava.net.preferIPv4Stack=true',
  '--add-opens=java.base/java.lang=ALL-UNNAMED',
];

function nameNodeVariables(folder: string, at: number): Variables {
  return { 'name.id': `nn${at}`, 'name.folder': `${folder}/name${at}` };
}
