/** Runs etcd once, as a child process that accepts only certificates of the site and never outlives Copyset. */
import { spawn } from 'node:child_process';
import { readdir } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { createInterface } from 'node:readline';
import { equalBytes, hex } from '../../base/bytes.ts';
import { settlesWithin, systemClock } from '../../base/clock.ts';
import { address } from '../../base/config/value.ts';
import { throwIfBug } from '../../base/errors.ts';
import type { Log } from '../../base/observe/log.ts';
import { systemRandom } from '../../base/random.ts';
import { GiB } from '../../base/units.ts';
import type { SiteNode } from '../catalog/records/site.ts';
import { readWholeFile, replaceFile } from '../disk/disk.ts';
import { openOsDisk } from '../disk/os/os-disk.ts';
import { makeDirectory } from '../startup/directory/make-directory.ts';
import type { NodeCredentials } from '../startup/site/authority.ts';
import { stopWithThisProcess } from '../startup/watchdog.ts';
import { checkPortIsFree, parseAddress } from './addresses.ts';
import { type EtcdProgram, etcdEnvironment } from './etcd-program.ts';

/** What every run of etcd on one node needs. */
export type EtcdHost = {
  readonly program: EtcdProgram;
  /** The node's data directory. */
  readonly directory: string;
  readonly self: Pick<SiteNode, 'name' | 'client' | 'peer'>;
  /** The IP address or wildcard at which etcd listens. */
  readonly bindHost: string;
  readonly tls: NodeCredentials;
  readonly log: Log;
  readonly quotaBytes?: number | undefined;
};

export type EtcdRun = EtcdHost & {
  /** The member's folder, relative to the data directory. It is created if it is missing. */
  readonly folder: string;
  readonly flags: readonly string[];
  /** For a moved member: the proxy through which it calls the others, and further addresses of its peer port. */
  readonly relay?: { readonly url: string; readonly alsoAt: readonly string[] } | undefined;
};

/**
 * `wasKilled` means that another process ended etcd, which says nothing about its data. `lastWords` is one line for
 * operators, without a stack trace.
 */
export type EtcdExit = { readonly wasKilled: boolean; readonly lastWords: string };

export type EtcdProcess = {
  /** Never rejects. */
  readonly exited: Promise<EtcdExit>;
  /** Lets etcd hand over its leadership, and kills it if that takes long. */
  stop(): Promise<void>;
};

export const defaultQuotaBytes = 8 * GiB;
/** The folders of the last two voters that were removed from a node, the later one first. */
export const removedFolders = ['etcd/removed', 'etcd/removed-earlier'] as const;
const stopTimeoutMs = 3_000;
const maxLineLength = 600;
/** etcd maps its file into memory, so a damaged or truncated file can end it with one of these signals. */
const crashSignals: readonly NodeJS.Signals[] = ['SIGSEGV', 'SIGBUS', 'SIGABRT', 'SIGILL', 'SIGFPE', 'SIGTRAP'];

export function newMemberFolder(): string {
  return `etcd/${hex(systemRandom.bytes(8))}`;
}

/** Whether the folder has a write-ahead log. Without one, etcd would start as a new member. */
export async function hasMemberData(directory: string, folder: string): Promise<boolean> {
  try {
    return (await readdir(resolve(directory, folder, 'member/wal'))).some((name) => name.endsWith('.wal'));
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return false;
    throw error;
  }
}

/** Resolves when the process exists, which is before it answers. Rejects if one of its ports is in use. */
export async function runEtcd(run: EtcdRun): Promise<EtcdProcess> {
  const { program, self, bindHost, log } = run;
  for (const each of [self.client, self.peer]) await checkPortIsFree({ ...parseAddress(each), host: bindHost }, 'etcd');
  await makeDirectory(resolve(run.directory, run.folder));
  const flags = [...memberFlags(run), ...(await writeCredentials(run)), ...run.flags];
  // In its own process group, etcd does not get the terminal's Ctrl-C, and so can stop after the store.
  const options = { cwd: '/', env: { ...etcdEnvironment(), HTTPS_PROXY: run.relay?.url }, detached: true };
  const child = spawn(program.path, flags, { ...options, stdio: ['ignore', 'ignore', 'pipe'] });
  // A clean stop could keep the ports from the next Copyset for seconds.
  stopWithThisProcess(child, 'KILL');
  let last = '';
  let fatal: string | undefined;
  createInterface({ input: child.stderr }).on('line', (line) => {
    last = line;
    if (/^panic|^fatal|^SIG[A-Z]+: |^flag provided|"level":"(fatal|panic)"/.test(line)) fatal ??= line;
    log.debug('etcd has written to its log.', { line: line.slice(0, maxLineLength) });
  });
  const exited = new Promise<EtcdExit>((accept) => {
    child.on('error', ({ message }) => accept({ wasKilled: true, lastWords: message }));
    child.on('close', (_, signal) => {
      const wasKilled = signal !== null && !crashSignals.includes(signal);
      accept({ wasKilled, lastWords: messageIn(fatal ?? signal ?? last) });
    });
  });
  const stop = async () => {
    child.kill('SIGTERM');
    if (!(await settlesWithin(exited, stopTimeoutMs, { clock: systemClock }))) child.kill('SIGKILL');
    await exited;
  };
  return { exited, stop };
}

/**
 * etcd logs JSON, with the stack trace in a field of its own. Go's runtime and the parser of flags write plain text.
 */
function messageIn(line: string): string {
  let text = line;
  try {
    const { msg, error } = JSON.parse(line) as { msg?: string; error?: string };
    text = [msg, error].filter((part) => part !== undefined).join(': ');
  } catch {
    // The line is plain text.
  }
  return (text.split('\n')[0] ?? '').slice(0, maxLineLength);
}

function memberFlags({ directory, folder, self, bindHost, quotaBytes, relay }: EtcdRun): string[] {
  const bound = (advertised: string) => `https://${address.print({ ...parseAddress(advertised), host: bindHost })}`;
  const peerUrls = [bound(self.peer), ...(relay?.alsoAt ?? []).map((each) => `https://${each}`)];
  return [
    `--name=${self.name}`,
    `--data-dir=${resolve(directory, folder)}`,
    `--listen-client-urls=${bound(self.client)}`,
    `--advertise-client-urls=https://${self.client}`,
    `--listen-peer-urls=${peerUrls.join()}`,
    `--initial-advertise-peer-urls=https://${self.peer}`,
    `--quota-backend-bytes=${quotaBytes ?? defaultQuotaBytes}`,
    '--pre-vote',
    '--enable-grpc-gateway=false',
    '--logger=zap',
    '--log-level=warn',
    // A peer's source address differs from the address in its certificate behind NAT and on loopback.
    '--peer-skip-client-san-verification',
  ];
}

/**
 * Writes those files of the node's certificate that are missing or differ, and returns the flags that make both ports
 * demand a certificate of the site.
 */
export async function writeCredentials({ directory, tls }: EtcdHost): Promise<string[]> {
  const folder = join(directory, 'etcd-tls');
  await makeDirectory(folder);
  const files = { 'ca.pem': tls.ca, 'node.pem': tls.certificate, 'node-key.pem': tls.key };
  const disk = openOsDisk(folder);
  for (const [name, pem] of Object.entries(files)) {
    const stored = await readWholeFile(disk, name).catch(throwIfBug);
    if (stored === undefined || !equalBytes(stored, pem)) await replaceFile(disk, name, pem);
  }
  return ['--', '--peer-'].flatMap((start) => [
    `${start}client-cert-auth`,
    `${start}trusted-ca-file=${folder}/ca.pem`,
    `${start}cert-file=${folder}/node.pem`,
    `${start}key-file=${folder}/node-key.pem`,
  ]);
}
