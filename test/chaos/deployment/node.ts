/** A Copyset server on its machine, as an operator and a client reach it. */
import { execFile } from 'node:child_process';
import { type AdminClient, connectAdmin } from '../../../src/clients/admin/client.ts';
import type { StoreStatus } from '../../../src/clients/admin/contract.ts';
import { root } from '../../../tools/process.ts';
import { type Host, systemDisk } from './host.ts';

export const copysetProgram = [process.execPath, `${root}bin/copyset.mjs`];

export type CommandResult = { readonly code: number | 'interrupted'; readonly out: string; readonly err: string };

/** With these exit codes, `timeout` reports that it has ended the command. */
const timeoutCodes = [124, 137];

export class Node {
  readonly host: Host;
  readonly name: string;
  readonly site: string;
  readonly admin: AdminClient;

  constructor(host: Host, site: string) {
    this.host = host;
    this.name = host.name;
    this.site = site;
    this.admin = connectAdmin(host.outerPath(systemDisk, 'data'));
  }

  get config(): string {
    return this.host.path('copyset.yaml');
  }

  /** Returns undefined if the node does not answer. */
  async status(): Promise<StoreStatus | undefined> {
    if (this.host.state !== 'running') return undefined;
    return await this.admin.status({}, { signal: AbortSignal.timeout(8_000) }).catch(() => undefined);
  }

  async isReady(): Promise<boolean> {
    const asking = fetch(`http://${this.host.machine.address}:9101/readyz`, { signal: AbortSignal.timeout(2_000) });
    return (await asking.then((response) => response.text()).catch(() => undefined)) === 'ok\n';
  }

  /** Pastes a line that begins with `copyset` into a shell on the machine, and presses Ctrl-C after `timeoutMs`. */
  paste(line: string, timeoutMs: number): Promise<CommandResult> {
    const { host } = this;
    const timeout = ['timeout', '--signal=INT', '--kill-after=2', String(timeoutMs / 1000)];
    const script = `cd ${host.path()}; exec "$@" ${line.replace(/^copyset /, '')} </dev/null`;
    const command = ['sh', '-c', script, 'sh', ...timeout, ...host.withClock, ...copysetProgram];
    const [program = '', ...args] = [...host.machine.under, ...command];
    const env = { PATH: process.env.PATH, HOME: host.path(), COPYSET_CONFIG: this.config };
    return new Promise((resolve) => {
      execFile(program, args, { env, maxBuffer: 2 ** 26 }, (error, out, err) => {
        const code = error === null ? 0 : error.code;
        resolve({ code: typeof code === 'number' && !timeoutCodes.includes(code) ? code : 'interrupted', out, err });
      });
    });
  }
}

/** Returns a sentence if a site with managed etcd does not have the members that it wants. */
export function unfinishedChange({ database }: StoreStatus): string | undefined {
  const { voters, wantedVoters, change } = database?.managed ?? {};
  return change ?? (voters === wantedVoters ? undefined : `etcd has ${voters} voters instead of ${wantedVoters}.`);
}
