/** A Copyset server on its machine, as an operator and a client reach it. */
import { type AdminClient, connectAdmin } from '../../../src/clients/admin/client.ts';
import type { StoreStatus } from '../../../src/contracts/admin/contract.ts';
import { type CommandResult, configFile, type Host, systemDisk } from '../backends/backend.ts';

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
    return this.host.path(configFile);
  }

  /** Returns undefined if the node does not answer. */
  async status(): Promise<StoreStatus | undefined> {
    if (this.host.state !== 'running') return undefined;
    return await this.admin.status({}, { signal: AbortSignal.timeout(8_000) }).catch(() => undefined);
  }

  async isReady(): Promise<boolean> {
    const asking = fetch(`http://${this.host.address}:9101/readyz`, { signal: AbortSignal.timeout(2_000) });
    return (await asking.then((response) => response.text()).catch(() => undefined)) === 'ok\n';
  }

  /** Pastes a line that begins with `copyset` into a shell on the machine, and presses Ctrl-C after `timeoutMs`. */
  paste(line: string, timeoutMs: number): Promise<CommandResult> {
    return this.host.paste(line, timeoutMs);
  }
}

/** Returns a sentence if a site with managed etcd does not have the members that it wants. */
export function unfinishedChange({ database }: StoreStatus): string | undefined {
  const { voters, wantedVoters, change } = database?.managed ?? {};
  return change ?? (voters === wantedVoters ? undefined : `etcd has ${voters} voters instead of ${wantedVoters}.`);
}
