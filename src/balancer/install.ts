/**
 * Replaces the configuration of a running load balancer, unless that would break it:
 *
 * 1. At least one of the nodes must accept a connection from this machine.
 * 2. The balancer's own check must accept the new file.
 * 3. The file replaces the old one in one step, and the balancer is reloaded.
 * 4. If the reload fails, the old file is put back, so that the balancer can still be restarted.
 */
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, readFile, rename, rm, writeFile } from 'node:fs/promises';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { basename, dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { type CallOptions, throwIfAborted } from '../base/async/abort.ts';
import { deadline, systemClock } from '../base/clock.ts';
import { CopysetError } from '../base/errors.ts';
import type { Balancer } from './balancer.ts';
import { describePool, type Pool, type PoolNode } from './pool.ts';

export type Target = {
  readonly balancer: Balancer;
  /** The file that the balancer reads. */
  readonly file: string;
  /** The shell command that makes the balancer read it again. */
  readonly reload: string;
};

const connectMs = 3_000;
const commandMs = 60_000;

/** Rejects with `precondition_failed` if a step fails. The file is then as it was before. */
export async function install(target: Target, pool: Pool, text: string, options: CallOptions = {}): Promise<void> {
  const { balancer, file, reload } = target;
  await reachAny(pool, options);
  await check(balancer, text, options);
  try {
    const previous = await readFile(file).catch((error) =>
      error.code === 'ENOENT' ? undefined : Promise.reject(error),
    );
    await replace(file, text);
    // The reload is not cancelled, because it would be unknown which file the balancer has read.
    await run(['/bin/sh', '-c', reload], `\`${reload}\` has failed`).catch(async (error: unknown) => {
      await (previous === undefined ? rm(file) : replace(file, previous));
      throw error;
    });
  } catch (cause) {
    if (cause instanceof CopysetError) throw cause;
    throw new CopysetError('precondition_failed', `cannot replace ${file}: ${(cause as Error).message}`, { cause });
  }
}

async function reachAny(pool: Pool, options: CallOptions): Promise<void> {
  using limit = deadline(systemClock, connectMs, 'connecting to a node', options);
  const reach = async ({ address }: PoolNode) => {
    const socket = connect(address);
    await once(socket, 'connect', { signal: limit.signal }).finally(() => socket.destroy());
  };
  try {
    await Promise.any(pool.nodes.filter(({ isDrained }) => !isDrained).map(reach));
  } catch (cause) {
    throwIfAborted(options.signal);
    const advice = 'check `listen` and `balancer-host` on the nodes, and the firewall';
    const message = `this machine reaches none of the nodes ${describePool(pool)}; ${advice}`;
    throw new CopysetError('precondition_failed', message, { cause });
  } finally {
    limit.abort(undefined);
  }
}

async function check(balancer: Balancer, text: string, options: CallOptions): Promise<void> {
  const folder = await mkdtemp(join(tmpdir(), 'copyset-balancer-'));
  try {
    const file = join(folder, 'copyset.conf');
    await writeFile(file, text);
    const command = await balancer.checkCommand(file, folder);
    const failure = `${balancer.service} has not accepted the new configuration`;
    // The folder's name is removed from the message, so that the same problem always reads the same.
    await run(command, failure, { ...options, hide: `${folder}/` });
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
}

/** The temporary name does not match patterns such as `*.conf`, with which balancers include files. */
async function replace(file: string, content: string | Uint8Array): Promise<void> {
  const temporary = join(dirname(file), `.${basename(file)}.new`);
  await writeFile(temporary, content, { flush: true });
  await rename(temporary, file);
}

async function run(
  [program = '', ...args]: readonly string[],
  failure: string,
  { signal, hide = '' }: CallOptions & { readonly hide?: string } = {},
): Promise<void> {
  try {
    await promisify(execFile)(program, args, { signal, timeout: commandMs });
  } catch (cause) {
    throwIfAborted(signal);
    const { code, stderr = '' } = cause as { code?: string | number | null; stderr?: string };
    const said = stderr
      .replaceAll(hide, '')
      .trim()
      .replaceAll(/\s*\n\s*/g, ' ');
    const ending = code === null ? 'it was killed or took too long' : `exit code ${code}`;
    const reason = code === 'ENOENT' ? `${program} is not in PATH` : said || ending;
    throw new CopysetError('precondition_failed', `${failure}: ${reason}`, { cause });
  }
}
