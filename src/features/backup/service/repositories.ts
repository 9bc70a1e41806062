/** Opens repositories, each with a local directory for its scratch files and its index. */
import { existsSync, statSync } from 'node:fs';
import { mkdir, mkdtemp, readdir, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { systemClock } from '../../../base/clock.ts';
import { systemRandom } from '../../../base/random.ts';
import { dayMs } from '../../../base/units.ts';
import { openRepositoryFiles } from '../drivers/open-files.ts';
import { removeCache } from '../repository/local-database.ts';
import { Repository } from '../repository.ts';

export type Location = { readonly url: string; readonly secret: string };

const unusedAfterMs = 14 * dayMs;

type Work<T> = (repository: Repository) => Promise<T>;

async function openRepository({ url, secret }: Location, workDir: string): Promise<Repository> {
  const files = await openRepositoryFiles(url);
  return new Repository({ files, secret, random: systemRandom, clock: systemClock, workDir });
}

/** Returns the content of the file that the URL names, if any. The driver reports a file that cannot be read. */
async function readCredentials(url: string): Promise<string> {
  const file = URL.parse(url)?.searchParams.get('credentials');
  return file ? await readFile(file, 'utf8').catch(() => '') : '';
}

/** Opens a repository while `work` runs. Its local files are in a temporary directory below `parent`. */
export async function readRepository<T>(location: Location, work: Work<T>, parent = tmpdir()): Promise<T> {
  await using stack = new AsyncDisposableStack();
  const workDir = await mkdtemp(join(parent, 'copyset-backup-'));
  stack.defer(() => rm(workDir, { recursive: true, force: true }));
  return await work(stack.adopt(await openRepository(location, workDir), (repository) => repository.close()));
}

/** The repositories of a server. */
export class Repositories {
  readonly #directory: string;
  readonly #readers: string;
  #cleared: Promise<void> | undefined;
  #writer: (Location & { readonly repository: Repository; readonly credentials: string }) | undefined;

  /** The directory is created when it is needed. Its content is only a cache. */
  constructor(directory: string) {
    this.#directory = directory;
    this.#readers = join(directory, 'readers');
  }

  /**
   * Returns the repository for a job that changes it. It stays open until its credentials are rotated, and only one job
   * may use it at a time.
   */
  async forWriting(location: Location): Promise<Repository> {
    const { url, secret } = location;
    const credentials = await readCredentials(url);
    const open = this.#writer;
    if (open?.url === url && open.secret === secret && open.credentials === credentials) return open.repository;
    await this.close();
    this.#writer = { url, secret, credentials, repository: await openRepository(location, this.#directory) };
    return this.#writer.repository;
  }

  /** Readers can run beside each other and beside the writer. The first one removes what a crash has left. */
  async read<T>(location: Location, work: Work<T>): Promise<T> {
    await this.#clearReaders();
    await mkdir(this.#readers, { recursive: true, mode: 0o700 });
    return readRepository(location, work, this.#readers);
  }

  /** Removes what a crash has left, and the caches of repositories to which this node has stopped writing. */
  async removeUnused(nowMs: number): Promise<void> {
    if (!existsSync(this.#directory)) return;
    await this.#clearReaders();
    for (const name of (await readdir(this.#directory)).filter((each) => each.endsWith('.db'))) {
      const isInUse = this.#writer !== undefined && name.includes(this.#writer.repository.cacheName);
      const { mtimeMs = nowMs } = statSync(join(this.#directory, name), { throwIfNoEntry: false }) ?? {};
      if (nowMs - mtimeMs > unusedAfterMs && !isInUse) await removeCache(this.#directory, name);
    }
  }

  #clearReaders(): Promise<void> {
    this.#cleared ??= rm(this.#readers, { recursive: true, force: true });
    return this.#cleared;
  }

  async close(): Promise<void> {
    const writer = this.#writer;
    this.#writer = undefined;
    await writer?.repository.close();
  }
}
