/** The random requests of clients in all sites. Few keys make them meet each other often. */
import { present } from '../../../src/base/assert.ts';
import { isCopysetError, throwIfBug } from '../../../src/base/errors.ts';
import { pick, type Random, seededRandom } from '../../../src/base/random.ts';
import type { UploadId } from '../../../src/contracts/storage/ids.ts';
import { versionIdOf } from '../../../src/store/catalog/stamps.ts';
import type { CompletedPart } from '../../../src/store/object/store.ts';
import { bodyOf } from '../../support/bodies.ts';
import { bucket } from '../sites/world.ts';
import { Forwarding, type Work } from './forwarding.ts';
import type { Group } from './group.ts';
import { commitPrefix, type Version } from './ledger.ts';
import type { History, Request } from './risks.ts';

const keys = ['a', 'b', 'dir/c', '\u00e9'];
const headers = { metadata: {} };
const patienceMs = 4_000;
/** A forwarded write waits ten seconds for its link. */
const longPatienceMs = 20_000;
/** A site that has started decides conditions after this time, even if other sites have not answered. */
const maxStartMs = 10_000;

type Manner = { readonly isRead?: boolean; readonly maxMs?: number };

/** With blocks of 1,024 bytes, the largest size needs a manifest. */
function randomBody(random: Random, sizes = [0, 10, 10, 10, 700, 1_500, 2_500]) {
  return bodyOf(seededRandom(random.integer(30)).bytes(pick(random, sizes)));
}

export class Clients {
  readonly #group: Group;
  readonly #random: Random;
  readonly #forwarding: Forwarding;
  #lockFiles = 0;
  readonly #openUploads: { readonly first: string; readonly complete: (site: string) => Promise<void> }[] = [];
  /** The acknowledged versions of the conditional creates, by the number in their key. */
  readonly #commits: Version[][] = [];

  constructor(group: Group) {
    this.#group = group;
    this.#random = group.world.random;
    this.#forwarding = new Forwarding(group);
  }

  async sendAny(site: string): Promise<void> {
    const moved = this.#openUploads.findLastIndex(({ first }) => first !== this.#group.home);
    if (moved >= 0) return await this.#openUploads.splice(moved, 1)[0]?.complete(site);
    const names = ['put', 'put', 'delete', 'conditional create', ...Object.keys(this.#operations)];
    const name = pick(this.#random, names);
    await this.#operations[name]?.(site, pick(this.#random, keys));
    this.#group.tally.operated(name);
  }

  readonly #operations: Readonly<Record<string, (site: string, key: string) => Promise<unknown>>> = {
    put: (site, key) =>
      this.#send(site, key, (store, call) => store.put(bucket, key, { headers, body: randomBody(this.#random) }, call)),
    delete: (site, key) => this.#send(site, key, (store, call) => store.delete(bucket, key, call)),
    'delete by id': async (site) => {
      const versions = [...this.#group.ledger.holdingsOf(site).present.values()].map(({ record }) => record);
      for (const version of versions.filter(({ key }) => keys.includes(key) && this.#random.float() < 0.3).slice(-3)) {
        const { key } = version;
        const versionId = versionIdOf(version);
        await this.#send(site, key, (store, call) => store.delete(bucket, key, { ...call, versionId }));
      }
    },
    copy: (site, key) =>
      this.#send(site, key, (store, call) =>
        store.copy({ bucket, key: pick(this.#random, keys) }, { bucket, key }, call),
      ),
    tag: (site, key) =>
      this.#send(site, key, (store, call) =>
        store.changeObject(bucket, key, { tags: { n: String(this.#random.integer(1000)) } }, call),
      ),
    'multipart upload': (site, key) => this.#upload(site, key),
    settings: (site) => {
      const versioning = pick(this.#random, ['enabled', 'suspended'] as const);
      const change = this.#random.float() < 0.2 ? { versioning } : { policy: String(this.#random.integer(1000)) };
      return this.#send(site, '', (store, call) => store.changeBucket(bucket, change, call));
    },
    'conditional create': (site) => this.#create(site, Math.max(0, this.#commits.length - this.#random.integer(2))),
    'lock file': (site) => this.#useLockFile(site),
    read: (site) => this.#read(site),
  };

  /** Resolves when a write and a conditional write through the site have succeeded. */
  async proveWritable(site: string): Promise<void> {
    await this.#operations.put?.(site, 'a');
    await this.#create(site, this.#commits.length).catch((error: unknown) => {
      if (!isCopysetError(error, 'precondition_failed')) throw error;
    });
  }

  async #create(site: string, number: number): Promise<void> {
    const group = this.#group;
    const key = `${commitPrefix}${number}`;
    const request = await this.#send(site, key, (store, call) => {
      const body = randomBody(this.#random, [10]);
      return store.put(bucket, key, { headers, body }, { ...call, condition: { ifNoneMatch: '*' } });
    }).catch((error: unknown) => {
      // A create whose answer was lost must not keep all clients at this number.
      if (isCopysetError(error, 'precondition_failed')) this.#commits[number] ??= [];
      throw error;
    });
    const version = present(group.ledger.written.get(request), `the version of ${key}`);
    const earlier = this.#commits[number] ?? [];
    this.#commits[number] = [...earlier, version];
    const { startedMs = 0 } = group.world.site(request.site).running ?? {};
    const hasGivenUpWaiting = group.world.time.nowMs >= startedMs + maxStartMs;
    if (hasGivenUpWaiting && group.ledger.risks.restored.has(request.site)) return;
    // A home that was replaced goes on until it hears of that, so the later create may be the one that is overruled.
    const historyOf = ({ writer }: Version) => present(writer.history, 'the history of a write');
    const isBound = (each: Version) =>
      this.#isBinding(each, historyOf(version)) && !group.ledger.risks.overrules(request, historyOf(each));
    for (const { name } of earlier.filter(isBound))
      group.fail(`two conditional creates succeed: ${name} and ${version.name}`);
  }

  /**
   * With a standby, half of the uploads stay open until the home has changed. An upload may be lost, but a home that
   * still has it must have every part that was acknowledged.
   */
  async #upload(site: string, key: string): Promise<void> {
    const group = this.#group;
    const upload = { bucket, key, id: '' as UploadId };
    const { site: first } = await this.#send(site, key, async (store, call) => {
      upload.id = await store.createUpload(bucket, key, { ...call, headers });
    });
    const parts: CompletedPart[] = [];
    for (const number of [1, 2, 1])
      await this.#send(first, key, async (store, call) => {
        const { etag } = await store.putPart(upload, number, randomBody(this.#random, [1_024, 2_500]), call);
        parts[number - 1] = { number, etag };
      });
    const complete = async (at: string) => {
      const work: Work = (store, call) => store.completeUpload(upload, { parts }, call);
      const last = await this.#send(at, key, work).catch((error: unknown) => {
        const { restored, wasStandbyDismissed } = group.ledger.risks;
        const mayLackParts = restored.size > 0 || wasStandbyDismissed;
        if (isCopysetError(error, 'not_found') && error.details.what === 'part' && !mayLackParts)
          group.fail(`the upload ${upload.id} has survived without all its parts`);
        throw error;
      });
      if (last.site !== first) group.tally.operated('inherited upload');
    };
    if (group.rolesIn(first)?.standby === undefined || this.#random.float() < 0.5) await complete(first);
    else this.#openUploads.push({ first, complete });
  }

  /**
   * Creates, reads and deletes a file as Terraform does with its lock. Sometimes another client creates it first. Once
   * the home has answered, the site must see the file, or fail.
   */
  async #useLockFile(site: string): Promise<void> {
    const group = this.#group;
    const { ledger } = group;
    const key = `lock/${this.#lockFiles++}`;
    const patiently = { maxMs: longPatienceMs };
    const create: Work = (store, call) =>
      store.put(
        bucket,
        key,
        { headers, body: randomBody(this.#random, [10]) },
        { ...call, condition: { ifNoneMatch: '*' } },
      );
    const rival = this.#random.float() < 0.3 ? await this.#send(group.home, key, create) : undefined;
    const { lineage } = ledger.historyOf(site);
    const creator = await this.#send(site, key, create, patiently).catch((error: unknown) =>
      isCopysetError(error, 'precondition_failed') && rival ? rival : Promise.reject(error),
    );
    const version = present(ledger.written.get(creator), `the version of ${key}`);
    // A copy that was dropped meanwhile gets no more changes, and a restored site has forgotten the file or the answer.
    const mustBeSeen = () =>
      ledger.historyOf(site).lineage === lineage &&
      ledger.risks.restored.size === 0 &&
      [site, group.home].every((each) => this.#isBinding(version, ledger.historyOf(each)));
    await this.#send(site, key, (store, call) => store.head(bucket, key, call), { isRead: true }).catch(
      (error: unknown) => {
        if (isCopysetError(error, 'not_found') && mustBeSeen())
          group.fail(`site ${site} misses the lock file ${version.name}`);
        else throwIfBug(error);
      },
    );
    const versionId = versionIdOf(version.record);
    await this.#send(site, key, (store, call) => store.delete(bucket, key, { ...call, versionId }), patiently);
    if (mustBeSeen()) group.fail(`site ${site} acknowledges a delete that leaves the lock file ${version.name}`);
  }

  /**
   * With `reads: latest`, every site must find a key whose creation was acknowledged before the read began. A home that
   * knows of its restore must answer no read at all.
   */
  async #read(site: string): Promise<void> {
    const group = this.#group;
    const { ledger } = group;
    const version = this.#commits.at(-1)?.at(-1);
    const roles = group.rolesIn(site);
    if (version === undefined) return;
    const { key } = version.record;
    const isFound = await group
      .send({ site, key }, (store, call) => store.head(bucket, key, call), patienceMs)
      .then(
        () => true,
        (error: unknown) => (isCopysetError(error, 'not_found') ? false : Promise.reject(error)),
      );
    if (roles?.hold === 'restored' && group.rolesIn(site) === roles)
      group.fail(`the restored site ${site} serves a read`);
    if (roles?.readsLatest !== true || group.rolesIn(site)?.readsLatest !== true) return;
    group.tally.operated('latest read');
    // A site that is cut off does not know of a forced failover, and a restored one may not know of its restore.
    const history = ledger.historyOf(site);
    const isOutdated = history.rank < (version.writer.history?.rank ?? 0) && ledger.wasForced;
    if (!isFound && !isOutdated && ledger.risks.restored.size === 0 && this.#isBinding(version, history))
      group.fail(`a read in site ${site} misses ${version.name}`);
  }

  #isBinding({ isSetAside, isDestroyed, removers, writer }: Version, history: History): boolean {
    return !isSetAside && !isDestroyed && removers.length === 0 && !this.#group.ledger.risks.overrules(writer, history);
  }

  /** Forwards the request to the home if this site refuses it, as the S3 API does. */
  async #send(site: string, key: string, work: Work, { isRead = false, maxMs = patienceMs }: Manner = {}) {
    const group = this.#group;
    const { ledger } = group;
    try {
      const request: Request = { site, key };
      await group.send(request, work, maxMs);
      return request;
    } catch (error) {
      const home = group.rolesIn(site)?.home ?? site;
      if (!isCopysetError(error, 'site.not_home') || home === site) throw error;
      const request: Request = { site: home, key };
      const pending = isRead ? [] : ledger.missing(site, home);
      // The home must have a client's data files before it decides the commit that names them.
      const onArrival = () => {
        if (ledger.risks.mayLoseWrites || group.rolesIn(site)?.home !== home) return;
        for (const { name } of ledger.missing(site, home).filter((version) => pending.includes(version)))
          group.fail(`site ${site} forwards a request before the home ${home} has ${name}`);
      };
      await this.#forwarding.forward(site, { request, work, isRead, maxMs, onArrival });
      group.tally.operated('forwarded request');
      return request;
    }
  }
}
