/**
 * The load generator. It is a separate process on its own core. The C version is compiled on first use, because Node is
 * slower than some of the servers. Without a compiler and OpenSSL's headers, the Node version is used.
 */
import { execFile, spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, renameSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';

/** The output of the program. */
export type PlanOutcome = {
  /** TCP congestion control; empty if the program cannot determine it. */
  readonly congestion: string;
  readonly seconds: number;
  /** CPU time of the load generator. */
  readonly cpuSeconds: number;
  /** Successful responses of the expected length. The percentiles include only these. */
  readonly requests: number;
  readonly p50Ms: number | null;
  readonly p99Ms: number | null;
  /** Connections that ended before the response was complete. */
  readonly broken: number;
  /** Successful responses with an unexpected length. */
  readonly wrongLength: number;
  /** Requests that were still in progress at the end, if the run does not wait for them. */
  readonly cut: number;
  readonly statuses: Readonly<Record<string, number>>;
};

export type LoadProgram = { readonly command: readonly string[]; readonly isNative: boolean };

export type PlanRun = {
  readonly plan: string;
  /** The connections go to these addresses in turn. The default is the loopback address. */
  readonly hosts?: readonly string[];
  readonly port: number;
  readonly connections: number;
  readonly milliseconds: number;
  /** The maximum number of requests; by default only the time is limited. */
  readonly limit?: number;
  /** Cancels the requests in progress when the time is over. */
  readonly cuts?: boolean;
  readonly isTls?: boolean | undefined;
};

const execute = promisify(execFile);
const source = fileURLToPath(new URL('epoll-load.c', import.meta.url));
const nodeProgram = [process.execPath, fileURLToPath(new URL('plan-load.ts', import.meta.url))];

/** Compiles into `cacheFolder`. The file name contains a hash of the source. */
export function loadProgram(cacheFolder: string, { compiler = 'cc' } = {}): LoadProgram {
  const version = createHash('sha256').update(readFileSync(source)).digest('hex').slice(0, 12);
  const built = `${cacheFolder}/epoll-load-${version}`;
  if (!existsSync(built)) {
    mkdirSync(cacheFolder, { recursive: true });
    const unfinished = `${built}.${process.pid}`;
    const args = ['-std=gnu23', '-O2', '-o', unfinished, source, '-lssl', '-lcrypto'];
    const { error, status } = spawnSync(compiler, args, { stdio: ['ignore', 2, 2] });
    if (error !== undefined || status !== 0) return { command: nodeProgram, isNative: false };
    renameSync(unfinished, built); // atomic, because another process may be compiling, too
  }
  return { command: [built], isNative: true };
}

/** `under` is a command that starts another one, such as `taskset`. */
export async function runPlan(
  { command }: LoadProgram,
  { plan, hosts = ['127.0.0.1'], port, connections, milliseconds, limit = 0, cuts = false, isTls = false }: PlanRun,
  { under = [], signal }: { readonly under?: readonly string[]; readonly signal: AbortSignal },
): Promise<PlanOutcome> {
  const numbers = [connections, milliseconds, limit].map(String);
  const flags = [...(cuts ? ['cut'] : []), ...(isTls ? ['tls'] : [])];
  const [file = '', ...args] = [...under, ...command, plan, `${hosts.join()}:${port}`, ...numbers, ...flags];
  try {
    const { stdout } = await execute(file, args, { signal });
    return JSON.parse(stdout) as PlanOutcome;
  } catch (cause) {
    signal.throwIfAborted();
    throw new Error(`the load generator failed: ${whyEnded(cause)}`, { cause });
  }
}

/** The error message of a child process, in one line. */
export function whyEnded(cause: unknown): string {
  const { stderr = '' } = cause as { readonly stderr?: string };
  return /^\w*Error.*: (.*)$/m.exec(stderr)?.[1] ?? String(cause);
}
