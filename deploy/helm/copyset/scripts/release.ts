/** This module reads the settings of a release, and runs the scripts' commands in its pods. */
import { randomUUID } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import type { StoreStatus } from '../../../../src/contracts/admin/contract.ts';
import { exec, find, get, type Outcome, pathOf } from './kubernetes.ts';

export type Bucket = { copies?: number; erasure?: string; quota?: string; versioning?: boolean };
export type Rights = { read?: string[]; write?: string[]; admin?: 'read-only' | 'full'; policy?: Policy };
type Policy = { Statement: object[] };
export type Key = Rights & { secretName: string; useFleet?: boolean; isForAdminApi?: boolean };
export type Role = Rights & {
  serviceAccounts?: string[];
  copyClusterKeys?: boolean;
  groups?: string[];
  subjects?: string[];
  issuer?: string;
  issuerCa?: string;
  audiences?: string[];
  groupsClaim?: string;
};
export type Fleet = { buckets: string[]; secretName: string; endpoint: string };

/** templates/_setup.tpl writes this, and values.yaml explains it. */
type Release = {
  name: string;
  namespace: string;
  mode: 'managed' | 'external' | 'single';
  pods: string[];
  endpoint: string;
  region: string;
  tls: 'none' | 'site' | 'site-admin' | 'secret';
  consoleClientId: string;
  /** The keys that no existing Secret provides. */
  generated: { secretName: string; siteKey: boolean; rootKey: boolean };
  buckets: Record<string, Bucket>;
  keys: Record<string, Key>;
  roles: Record<string, Role>;
  fleet?: Fleet;
};

export const release = JSON.parse(await readFile('/chart/release.json', 'utf8')) as Release;

export type Conditions = { conditions?: { type: string; status: string }[] };
type PodResource = { metadata: { deletionTimestamp?: string }; spec: { nodeName: string }; status: Conditions };
type StatefulSet = {
  metadata: { generation: number };
  status: { observedGeneration?: number; readyReplicas?: number; updatedReplicas?: number };
};

export function hasCondition({ conditions = [] }: Conditions, wanted: string): boolean {
  return conditions.some(({ type, status }) => type === wanted && status === 'True');
}

export async function readyPods(): Promise<Pod[]> {
  const pods: Pod[] = [];
  for (const name of release.pods) {
    const found = await find<PodResource>(pathOf('pods', name));
    if (found === undefined || found.metadata.deletionTimestamp !== undefined) continue;
    if (hasCondition(found.status, 'Ready')) pods.push(new Pod(name, found.spec.nodeName));
  }
  return pods;
}

/** Whether all pods are ready, and run with the current values. */
export async function isRolledOut(): Promise<boolean> {
  const { metadata, status } = await get<StatefulSet>(pathOf('statefulsets', release.name));
  const counts = [status.readyReplicas, status.updatedReplicas];
  return status.observedGeneration === metadata.generation && counts.every((count) => count === release.pods.length);
}

/** A word of a command, or the content of a file whose path takes its place. */
export type Word = string | { readonly file: string };

/** Commands run inside a pod, where they need neither a key nor the admin API's port, and so no certificate. */
export class Pod {
  readonly name: string;
  readonly machine: string;

  constructor(name: string, machine: string) {
    this.name = name;
    this.machine = machine;
  }

  /** Returns the output, which may contain secrets. */
  async run(command: readonly string[], isSuccess = ({ code }: Outcome) => code === 0): Promise<string> {
    const outcome = await exec(this.name, command);
    if (isSuccess(outcome)) return outcome.out;
    throw new Error(`\`${command.join(' ')}\` failed in ${this.name}: ${describeFailure(outcome)}`);
  }

  /** Runs `copyset`, and returns the rows that it prints. */
  async copyset<Row>(...words: readonly Word[]): Promise<Row[]> {
    await using stack = new AsyncDisposableStack();
    const args: string[] = [];
    for (const word of words) args.push(typeof word === 'string' ? word : await this.#writeFile(word.file, stack));
    const lines = (await this.run(['copyset', ...args, '--json'])).split('\n');
    return lines.filter((line) => line !== '').map((line) => JSON.parse(line) as Row);
  }

  /** Runs a command that changes the store, and logs that. */
  async change<Result>(...words: readonly Word[]): Promise<Result> {
    const [result] = await this.copyset<Result>(...words);
    console.log(`Changed: copyset ${words.map((word) => (typeof word === 'string' ? word : 'FILE')).join(' ')}`);
    return result as Result;
  }

  /** Resolves even if the store has problems. */
  async status(): Promise<StoreStatus> {
    return JSON.parse(await this.run(['copyset', 'status', '--json'], ({ out }) => out !== '')) as StoreStatus;
  }

  async #writeFile(content: string, stack: AsyncDisposableStack): Promise<string> {
    const path = `/tmp/setup-${randomUUID()}`;
    await this.run(['sh', '-c', `printf %s "$1" > ${path}`, 'sh', content]);
    // A failure to clean up must not cost the secret that the command has printed.
    stack.defer(async () => void (await this.run(['rm', path]).catch(() => undefined)));
    return path;
  }
}

function describeFailure({ code, err }: Outcome): string {
  try {
    return (JSON.parse(err) as { error: { message: string } }).error.message;
  } catch {
    return err.trim() || `exit code ${code}`;
  }
}

export function messageOf(error: unknown): string {
  const { message, cause } = error as Error;
  // The parser of JSON quotes its input, which may be a secret.
  if (error instanceof SyntaxError) return 'An answer was not complete JSON.';
  return cause instanceof Error ? `${message}: ${cause.message}` : message;
}
