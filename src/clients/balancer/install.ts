/**
 * Replaces the configuration of a running load balancer, unless that would break it:
 *
 * 1. At least one of the nodes must accept the connections that the balancer will make from this machine.
 * 2. The balancer's own check must accept the new file.
 * 3. The file replaces the old one in one step, and the balancer is reloaded.
 * 4. If the reload fails, the old file is put back, so that the balancer can still be restarted.
 */
import { execFile } from 'node:child_process';
import { chmod, chown, mkdtemp, readFile, realpath, rename, rm, stat, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { basename, dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { type CallOptions, throwIfAborted } from '../../base/async/abort.ts';
import { CopysetError } from '../../base/errors.ts';
import type { Balancer, Settings } from './balancer.ts';
import type { Pool } from './pool.ts';
import { reachAny } from './reach.ts';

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
    const said = stderr
      .replaceAll(hide, '')
      .trim()
      .replaceAll(/\s*\n\s*/g, ' ');
    const ending = code === null ? 'it was killed or took too long' : `exit code ${code}`;
    const reason = code === 'ENOENT' ? `${program} is not in PATH` : said || ending;
    throw new CopysetError('precondition_failed', `${failure}: ${reason}`, { cause });
  }
}
