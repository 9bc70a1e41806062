/** A site that has only its group: the real code on a catalog in memory, with TLS on the loopback interface. */

import { type Clock, systemClock } from '../../src/base/clock.ts';
import { JobRunner } from '../../src/base/jobs/runner.ts';
import { createLog } from '../../src/base/observe/log.ts';
import { systemRandom as random } from '../../src/base/random.ts';
import type { GroupService, GroupStatus } from '../../src/contracts/admin/group-service.ts';
import { nameAlgorithm } from '../../src/contracts/storage/block-name.ts';
import { supportedFormatLevel } from '../../src/contracts/storage/format-level.ts';
import { newId, type StoreId } from '../../src/contracts/storage/ids.ts';
import { Group } from '../../src/features/sites/group/group.ts';
import { type AccessKey, type Account, SecretBox } from '../../src/store/access/credentials.ts';
import { openDataKey } from '../../src/store/access/data-key.ts';
import { addAccessKey, isRefused, listAccessKeys } from '../../src/store/catalog/access-keys.ts';
import { copyCatalog } from '../../src/store/catalog/copy-catalog.ts';
import { accountIdOfStore, readStore, storeCodec, storeKey } from '../../src/store/catalog/records/store-entry.ts';
import { type Commit, type Kv, withCommit } from '../../src/store/kv/kv.ts';
import { MemoryKv } from '../../src/store/kv/memory/memory-kv.ts';
import { newAccessKey } from '../../src/store/startup/directory/root-key.ts';

export type MemorySiteOptions = {
  /** A root key from the configuration, which the site cannot replace. */
  readonly rootKey?: AccessKey;
};

/** The pauses of the group are this many times shorter than in production. */
const speed = 10;

export class MemorySite implements AsyncDisposable {
  readonly name: string;
  readonly kv: Kv;
  /** Added to the site's clock. */
  offsetMs = 0;
  /** The catalog rejects the commits for which this returns true. */
  refuses: (commit: Commit) => boolean = () => false;
  /** The lines that the site has logged as warnings or errors. */
  readonly warnings: string[] = [];
  /** Port 0 lets the site choose. */
  port = 0;
  account: Account;
  /** The root key that the next start would find. */
  storedKey: AccessKey;
  readonly #isConfigured: boolean;
  #running: { readonly group: Group; readonly box: SecretBox } | undefined;

  private constructor(name: string, rootKey: AccessKey | undefined) {
    const kv = new MemoryKv({ random });
    this.kv = withCommit(kv, async (commit, options) => {
      if (this.refuses(commit)) throw new Error('the catalog has failed');
      return kv.commit(commit, options);
    });
    this.name = name;
    this.storedKey = rootKey ?? newAccessKey(random);
    this.#isConfigured = rootKey !== undefined;
    this.account = { key: this.storedKey, accountId: '' };
  }

  static async start(name: string, { rootKey }: MemorySiteOptions = {}) {
    const site = new MemorySite(name, rootKey);
    const store = {
      id: newId<StoreId>(random),
      createdAtMs: 0,
      hashAlgorithm: nameAlgorithm,
      copies: 1,
      formatLevel: supportedFormatLevel,
    };
    await site.kv.commit({ put: [{ key: storeKey, value: storeCodec.encode(store) }] });
    await site.start();
    return site;
  }

  get group(): Group {
    return this.#whenRunning().group;
  }

  get admin(): GroupService {
    return this.group.service;
  }

  status(): Promise<GroupStatus> {
    return this.admin.listSites({});
  }

  async start(): Promise<void> {
    const { kv, storedKey: key } = this;
    const dataKey = await openDataKey({ kv, random }, key.secretAccessKey);
    this.account = { key, accountId: accountIdOfStore((await readStore(kv, {})).record) };
    const current = () => this.account;
    const account = {
      get current() {
        return current();
      },
      saveRootKey: this.#isConfigured
        ? undefined
        : async (storedKey: AccessKey) => void Object.assign(this, { storedKey }),
      switchTo: (next: Account) => void Object.assign(this, { account: next }),
    };
    const findAddresses = async () => {
      const address = { host: '127.0.0.1', port: this.port };
      return { listen: address, address };
    };
    const alone = { node: undefined, nodes: () => [], isCoordinator: () => true };
    const clock = this.#clock();
    const log = createLog({ level: 'warn', clock: systemClock, write: (line) => void this.warnings.push(line) });
    const group = new Group(
      {
        kv,
        clock,
        random,
        log,
        runner: new JobRunner({ clock, log }),
        dataKey,
        account,
        findAddresses,
        ...alone,
      },
      {
        methods: [],
        blockMethods: [],
        refresh: async () => false,
        mayHaveAny: async () => false,
        findCaller: () => undefined,
      },
      {
        lossesWithout: async () => [],
        survey: async () => ({ answering: new Set(), buckets: [] }),
        activeSite: async () => undefined,
        confirmKeys: async () => undefined,
        followGroup: async () => undefined,
      },
    );
    this.#running = { group, box: new SecretBox({ dataKey, rootSecret: key.secretAccessKey }) };
    await group.start({ methods: [], blockMethods: [] }, {});
  }

  async stop(): Promise<void> {
    await this.#running?.group.stop();
    this.#running = undefined;
  }

  /** Returns a function that stops the site and puts the present catalog back. */
  async backUp(): Promise<() => Promise<void>> {
    const copy = new MemoryKv({ random });
    await this.stop();
    await copyCatalog(this.kv, copy);
    await this.start();
    return async () => {
      await this.stop();
      await copyCatalog(copy, this.kv);
    };
  }

  async invite(name: string, { replace = false, force = false } = {}): Promise<{ invitation: string }> {
    return { invitation: (await this.admin.inviteSite({ name, as: this.name, replace, force })).invitation };
  }

  async admit(...others: readonly MemorySite[]): Promise<void> {
    for (const other of others) await other.admin.joinSite(await this.invite(other.name));
  }

  /** Creates an access key and returns its id. Its secret is `secret of NAME`. */
  async addKey(name: string, policy = '{}'): Promise<string> {
    const { accessKeyId } = newAccessKey(random);
    const encryptedSecret = this.#whenRunning().box.encrypt(accessKeyId, `secret of ${name}`, random);
    const createdAtMs = this.#clock().wallMs();
    await addAccessKey(this.group.keyCatalog, { accessKeyId, name, createdAtMs, encryptedSecret, policy });
    return accessKeyId;
  }

  /** Returns the sorted user names of the keys that are enabled and have the right secret. */
  async users(): Promise<string[]> {
    const { box } = this.#whenRunning();
    return (await listAccessKeys(this.kv))
      .filter((key) => !isRefused(key) && box.decrypt(key.accessKeyId, key.encryptedSecret) === `secret of ${key.name}`)
      .map(({ name }) => name)
      .sort();
  }

  async siteNames(): Promise<string[]> {
    return (await this.status()).sites.map(({ name }) => name);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  #whenRunning() {
    if (this.#running === undefined) throw new Error(`site ${this.name} is stopped`);
    return this.#running;
  }

  /** Time limits keep their length, so that they do not expire on a busy machine. */
  #clock(): Clock {
    return {
      ...systemClock,
      wallMs: () => systemClock.wallMs() + this.offsetMs,
      sleep: (ms, options) => systemClock.sleep(ms / speed, options),
    };
  }
}

/** Starts a group of the sites a, b and c, whose home is a. `start` adds a site that has not joined. */
export async function startGroup() {
  const stack = new AsyncDisposableStack();
  const start = async (name: string) => stack.use(await MemorySite.start(name));
  const [a, b, c] = [await start('a'), await start('b'), await start('c')];
  await a.admit(b, c);
  return { a, b, c, start, [Symbol.asyncDispose]: () => stack.disposeAsync() };
}
