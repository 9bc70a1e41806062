/**
 * A model of etcd, which the real driver calls in place of the gRPC package. It has no TLS, logins or alarms, and its
 * members never change. Calls and options that the driver does not use end the process with an error.
 */
import http from 'node:http';
import type { VirtualMachine } from '../machine.ts';
import { VirtualProcess } from '../process.ts';
import { random } from '../random.ts';
import { after, sleep } from '../scheduler.ts';
import { servers } from './channel.ts';
import { DataFile, dataFileIn, readState, saveEntry } from './data-file.ts';
import { Member } from './member.ts';
import { etcdVersion, serve } from './services.ts';
import { flagIn, settingsOf } from './settings.ts';

const running = new Map<VirtualMachine, { readonly process: VirtualProcess; readonly member: Member }>();

/** Starts a member with etcd's own flags; settings.ts has those that the model uses. */
export function startEtcd(
  machine: VirtualMachine,
  flags: readonly string[],
  log?: VirtualProcess['log'],
): VirtualProcess {
  const process = new VirtualProcess(machine, log);
  const [settings, directory] = [settingsOf(flags), flagIn(flags, 'data-dir')];
  const { port } = new URL(settings.clientUrl);
  const address = `${machine.address}:${port}`;
  const start = () => {
    if (servers.has(address)) throw new Error(`Another etcd already listens on ${address}.`);
    const member = new Member(process, settings, new DataFile(directory));
    const startedMs = Date.now();
    http.createServer(({ url }, response) => response.end(pageAt(url, member, startedMs))).listen(Number(port));
    servers.set(address, {
      process,
      isReady: () => member.hasJoined(),
      serve: (call) => void serve(member, call).catch((error: unknown) => process.crash(error)),
    });
    running.set(machine, { process, member });
    process.resources.add({ release: () => servers.delete(address) });
  };
  after(50 + 100 * random(), start, process);
  return process;
}

/** Kills the machine's member, and leaves its other programs alone. */
export function killEtcd(machine: VirtualMachine): void {
  running.get(machine)?.process.exit(null);
}

/** Does what `etcdctl snapshot save` does. Rejects if the machine's member does not answer. */
export async function saveSnapshot(machine: VirtualMachine, file: string): Promise<void> {
  await sleep(50);
  const etcd = running.get(machine);
  if (etcd === undefined || etcd.process.isDead || etcd.process.isPaused || !etcd.member.hasJoined())
    throw new Error(`etcd on ${machine.name} does not answer.`);
  saveEntry(file, etcd.member.file.state.entry);
}

/** Does what `etcdutl snapshot restore` does. The member must later start with the same flags. */
export function restoreSnapshot(file: string, flags: readonly string[]): void {
  saveEntry(dataFileIn(flagIn(flags, 'data-dir')), readState(file).entry);
}

/** The driver reads the metrics. The other pages are for the helpers of tests. */
function pageAt(path: string | undefined, member: Member, startedMs: number): string {
  const { settings, database } = member;
  if (path === '/health') return `{"health":"${member.hasJoined()}"}`;
  if (path === '/v3/maintenance/status')
    return JSON.stringify({ header: { member_id: settings.self.id }, leader: member.leader()?.settings.self.id });
  return [
    `etcd_mvcc_db_total_size_in_bytes ${database.fileBytes}`,
    `etcd_mvcc_db_total_size_in_use_in_bytes ${database.usedBytes}`,
    `etcd_server_id{server_id="${settings.self.id.toString(16)}"} 1`,
    `etcd_server_quota_backend_bytes ${settings.quotaBytes}`,
    `etcd_server_version{server_version="${etcdVersion}"} 1`,
    `process_start_time_seconds ${startedMs / 1000}\n`,
  ].join('\n');
}
