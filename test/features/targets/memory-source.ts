/** A store in memory with one bucket and one target. Its coordinators can be replaced, frozen and crashed. */

import { raceAbort } from '../../../src/base/async/abort.ts';
import { systemClock } from '../../../src/base/clock.ts';
import { JobRunner } from '../../../src/base/jobs/runner.ts';
import { silentLog } from '../../../src/base/observe/log.ts';
import { systemRandom } from '../../../src/base/random.ts';
import type { NewTarget, TargetService } from '../../../src/contracts/admin/target-service.ts';
import { Targets } from '../../../src/features/targets/targets.ts';
import { type Commit, withCommit } from '../../../src/store/kv/kv.ts';
import type { ObjectHeaders } from '../../../src/store/object/store.ts';
import { bodyOf } from '../../support/bodies.ts';
import { type MemoryStorage, startMemoryStorage } from '../../support/memory-storage.ts';
import { caughtUp, statusOf, untilStatus } from './support.ts';

export const bucket = 'photos';
const name = 'copy';

export class MemorySource implements AsyncDisposable {
  readonly storage: MemoryStorage;
  isCatalogOld = false;
  /** The number of records that the nodes have read in ranges. */
  recordsRead = 0;
  /** The current coordinator waits for this after each commit. If it rejects, the commit's outcome is unknown. */
  afterCommit: ((commit: Commit) => Promise<void> | undefined) | undefined;
  readonly #all: Targets[] = [];
  #coordinator: Targets | undefined;
  readonly admin: TargetService;

  private constructor(storage: MemoryStorage) {
    this.storage = storage;
    this.admin = this.#startNode(false).service;
  }

  static async start(): Promise<MemorySource> {
    const storage = await startMemoryStorage({ volumes: 3 });
    await storage.store.createBucket(bucket);
    return new MemorySource(storage);
  }

  async add(settings: Omit<NewTarget, 'name' | 'bucket'>): Promise<void> {
    await this.admin.addTarget({ name, bucket, ...settings });
    if (this.#coordinator === undefined) this.elect();
  }

  /** Starts a coordinator. An earlier one is not told: it goes on, but its commits no longer reach the catalog. */
  elect(): void {
    this.#coordinator = this.#startNode(true);
  }

  /** The coordinator commits nothing more, and ends. */
  async crash(): Promise<void> {
    const coordinator = this.#coordinator;
    this.#coordinator = undefined;
    await coordinator?.stop();
  }

  put(key: string, content: string | Uint8Array, headers: ObjectHeaders = { metadata: {} }) {
    return this.storage.store.put(bucket, key, { headers, body: bodyOf(Buffer.from(content)) });
  }

  delete(key: string, versionId?: string) {
    return this.storage.store.delete(bucket, key, { versionId });
  }

  async loseLog(): Promise<void> {
    await this.storage.kv.trim((await this.storage.kv.status()).revision);
  }

  status() {
    return statusOf(this.admin, name);
  }

  until(wanted: Parameters<typeof untilStatus>[2]) {
    return untilStatus(this.admin, name, wanted);
  }

  caughtUp(uncopiedObjects = 0) {
    return caughtUp(this.admin, name, { uncopiedObjects });
  }

  async uncopied(): Promise<Record<string, string>> {
    const objects = await Array.fromAsync(this.admin.listUncopied({ name }));
    return Object.fromEntries(objects.map(({ key, problem }) => [key, problem]));
  }

  scan() {
    return this.admin.scanTarget({ name });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#all.map((node) => node.stop()));
  }

  #startNode(isCoordinator: boolean): Targets {
    const { kv, store } = this.storage;
    const commit: typeof kv.commit = async (change, options) => {
      if (isCoordinator && this.#coordinator !== node) await raceAbort(new Promise(() => undefined), options?.signal);
      const result = await kv.commit(change, options);
      if (isCoordinator) await this.afterCommit?.(change);
      return result;
    };
    const range: typeof kv.range = async (query, options) => {
      const page = await kv.range(query, options);
      this.recordsRead += page.entries.length;
      return page;
    };
    const facts = { isCoordinator: () => isCoordinator, isCatalogOld: () => this.isCatalogOld };
    const node: Targets = new Targets({
      kv: { ...withCommit(kv, commit), range },
      store,
      clock: systemClock,
      random: systemRandom,
      log: silentLog,
      whenCurrent: async () => undefined,
      ...facts,
      runner: new JobRunner({ clock: systemClock, log: silentLog, facts }),
      ownLocations: () => [],
    });
    this.#all.push(node);
    return node;
  }
}

/** Whether the commit announces a write or a delete at the target. It then stores a copy and a retry record. */
export function isAnnouncement({ put = [] }: Commit): boolean {
  return put.length === 2;
}
