/**
 * Replaces the configuration of a running load balancer, unless that would break it:
 *
 * 1. At least one of the nodes must accept the connections that the balancer will make from this machine.
 * 2. The balancer's own check must accept the new file.
 * 3. The file replaces the old one in one step, and the balancer is reloaded.
 * 4. If the reload fails, the old file is put back, so that the balancer can still be restarted.
 */
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { chmod, chown, mkdtemp, readFile, realpath, rename, rm, stat, writeFile } from 'node:fs/promises';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { basename, dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { type CallOptions, throwIfAborted } from '../../base/async/abort.ts';
import { deadline, systemClock } from '../../base/clock.ts';
import { type Address, address as addressType } from '../../base/config/value.ts';
import { CopysetError } from '../../base/errors.ts';
import { readAuthorities } from '../../base/net/authorities-file.ts';
import type { Balancer, Settings } from './balancer.ts';
import { describePool, type Pool, type PoolNode } from './pool.ts';

export type Target = {
  readonly balancer: Balancer;
  readonly settings: Settings;
  /** The file that the balancer reads. */
  readonly file: string;
  /** The shell command that makes the balancer read it again. */
  readonly reload: string;
};

const commandMs = 60_000;

/** Rejects with `precondition_failed` if a step fails. The file is then as it was before. */
export async function install(target: Target, pool: Pool, text: string, options: CallOptions = {}): Promise<void> {
  const { balancer, settings, file, reload } = target;
  await reachAny(pool, { balancer, settings }, options);
  await check(balancer, text, options);
  try {
    const previous = await readFile(file).catch(ifMissing);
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

const connectMs = 3_000;

type Setup = { readonly balancer: Balancer; readonly settings: Settings };

/**
 * Tries the connections that a load balancer will make. Its own check reads only the configuration, so it accepts one
 * with a blocked port or a wrong authority, although every request would then fail. Rejects with `precondition_failed`
 * unless the balancer could use at least one node that is not drained.
 */
async function reachAny(pool: Pool, { balancer, settings }: Setup, options: CallOptions): Promise<void> {
  using limit = deadline(systemClock, connectMs, 'connecting to a node', options);
  const { signal } = limit;
  const reach = async ({ address, health }: PoolNode) => {
    await reachPort(address, 'check `listen` and `balancer-host` on the nodes, and the firewall', signal);
    if (balancer.checksHealth && health !== undefined)
      await reachPort(health, 'check `metrics-listen` on the nodes, and the firewall', signal);
    if (balancer.isProxy && pool.usesTls) await verifyCertificate(address, settings, signal);
  };
  try {
    await Promise.any(pool.nodes.filter(({ isDrained }) => !isDrained).map(reach));
  } catch (cause) {
    throwIfAborted(options.signal);
    const [first] = (cause as AggregateError).errors as Error[];
    const message = `this machine reaches none of the nodes ${describePool(pool)}: ${first?.message}`;
    throw new CopysetError('precondition_failed', message, { cause });
  } finally {
    limit.abort(undefined);
  }
}

async function reachPort(address: Address, advice: string, signal: AbortSignal): Promise<void> {
  const socket = connect(address);
  try {
    await once(socket, 'connect', { signal });
  } catch (cause) {
    const message = `${addressType.print(address)} does not answer; ${advice}`;
    throw new CopysetError('precondition_failed', message, { cause });
  } finally {
    socket.destroy();
  }
}

async function verifyCertificate(address: Address, settings: Settings, signal: AbortSignal): Promise<void> {
  const { nodeCa, nodeCertName = '' } = settings;
  const tls = process.getBuiltinModule('node:tls');
  try {
    const socket = tls.connect({
      ...address,
      ca: await readAuthorities(nodeCa),
      checkServerIdentity: (_, certificate) => tls.checkServerIdentity(nodeCertName, certificate),
    });
    await once(socket, 'secureConnect', { signal }).finally(() => socket.destroy());
  } catch (cause) {
    const failure = `TLS to ${addressType.print(address)} has failed (${(cause as Error).message})`;
    throw new CopysetError('precondition_failed', `${failure}; check --node-ca and --node-cert-name`, { cause });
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

/**
 * Follows a symbolic link, and keeps the mode and, if it may, the owner. The temporary name does not match patterns
 * such as `*.conf`, with which balancers include files.
 */
async function replace(path: string, content: string | Uint8Array): Promise<void> {
  const file = (await realpath(path).catch(ifMissing)) ?? path;
  const old = await stat(file).catch(ifMissing);
  const temporary = join(dirname(file), `.${basename(file)}.new`);
  await writeFile(temporary, content, { flush: true });
  if (old !== undefined) {
    await chown(temporary, old.uid, old.gid).catch(() => undefined); // Only root can give a file away.
    await chmod(temporary, old.mode);
  }
  await rename(temporary, file);
}

function ifMissing(error: NodeJS.ErrnoException): undefined {
  if (error.code !== 'ENOENT') throw error;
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
    const said = stderr.replaceAll(hide, '').trim().replaceAll(/\s+/g, ' ');
    const ending = code === null ? 'it was killed or took too long' : `exit code ${code}`;
    const reason = code === 'ENOENT' ? `${program} is not in PATH` : said || ending;
    throw new CopysetError('precondition_failed', `${failure}: ${reason}`, { cause });
  }
}
