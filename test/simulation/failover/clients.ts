/** The random requests of clients in all sites. Few keys make them meet each other often. */
import { present } from '../../../src/base/assert.ts';
import type { CallOptions } from '../../../src/base/async/abort.ts';
import { isCopysetError } from '../../../src/base/errors.ts';
import { pick, type Random, seededRandom } from '../../../src/base/random.ts';
import { versionIdOf } from '../../../src/catalog/stamps.ts';
import type { ObjectStore } from '../../../src/object/store.ts';
import { bodyOf } from '../../support/bodies.ts';
import { bucket } from '../sites/world.ts';
import type { Group } from './group.ts';
import { commitPrefix, type Version } from './ledger.ts';
import type { Request } from './risks.ts';

const keys = ['a', 'b', 'dir/c', '\u00e9'];
const headers = { metadata: {} };
const patienceMs = 4_000;
/** A site that has started decides conditions after this time, even if other sites have not answered. */
const maxStartMs = 10_000;

type Work = (store: ObjectStore, options: CallOptions) => Promise<unknown>;

/** With blocks of 1,024 bytes, the largest size needs a manifest. */
function randomBody(random: Random, sizes = [0, 10, 10, 10, 700, 1_500, 2_500]) {
  return bodyOf(seededRandom(random.integer(30)).bytes(pick(random, sizes)));
}

export class Clients {
  readonly #group: Group;
  readonly #random: Random;
  /** The acknowledged versions of the conditional creates, by the number in their key. */
  readonly #commits: Version[][] = [];

  constructor(group: Group) {
    this.#group = group;
    this.#random = group.world.random;
  }

  async sendAny(site: string): Promise<void> {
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
    'multipart upload': (site, key) =>
      this.#send(site, key, async (store, call) => {
        const upload = { bucket, key, id: await store.createUpload(bucket, key, { ...call, headers }) };
        const parts = [];
        for (const number of [1, 2]) {
          const { etag } = await store.putPart(upload, number, randomBody(this.#random, [1_024]), call);
          parts.push({ number, etag });
        }
        await store.completeUpload(upload, { parts }, call);
      }),
    settings: (site) => {
      const versioning = pick(this.#random, ['enabled', 'suspended'] as const);
      const change = this.#random.float() < 0.2 ? { versioning } : { policy: String(this.#random.integer(1000)) };
      return this.#send(site, '', (store, call) => store.changeBucket(bucket, change, call));
    },
    'conditional create': (site) => this.#create(site, Math.max(0, this.#commits.length - this.#random.integer(2))),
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
    for (const { name } of earlier.filter((each) => this.#isBinding(each, request.epoch)))
      group.fail(`two conditional creates succeed: ${name} and ${version.name}`);
  }

  /** With `reads: latest`, every site must find a key whose creation was acknowledged before the read began. */
  async #read(site: string): Promise<void> {
    const group = this.#group;
    const version = this.#commits.at(-1)?.at(-1);
    const roles = group.rolesIn(site);
    if (version === undefined || roles?.readsLatest !== true || roles.isIncomplete === true) return;
    const { key } = version.record;
    try {
      await group.send({ site, key }, (store, call) => store.head(bucket, key, call), patienceMs);
      group.tally.operated('latest read');
    } catch (error) {
      const { restored, hadLossyFailover } = group.ledger.risks;
      const isExcused = hadLossyFailover || restored.size > 0 || !this.#isBinding(version, group.ledger.epochOf(site));
      if (!isCopysetError(error, 'not_found') || isExcused) throw error;
      group.fail(`a read in site ${site} misses ${version.name}`);
    }
  }

  #isBinding({ isSetAside, isDestroyed, removers, writer }: Version, epoch = ''): boolean {
    return !isSetAside && !isDestroyed && removers.length === 0 && !this.#group.ledger.risks.overrules(writer, epoch);
  }

  /** Forwards the request to the home if this site refuses it, as the S3 API does. */
  async #send(site: string, key: string, work: Work): Promise<Request> {
    const group = this.#group;
    const sendTo = async (target: string) => {
      const request = { site: target, key };
      await group.send(request, work, patienceMs);
      return request;
    };
    try {
      return await sendTo(site);
    } catch (error) {
      const home = group.rolesIn(site)?.home ?? site;
      if (!isCopysetError(error, 'site.not_home') || home === site) throw error;
      await this.#flush(site, home);
      if (!group.world.network.connects(site, home)) throw error;
      return await sendTo(home);
    }
  }

  /** The home must have a client's data files before it decides the commit that names them. */
  async #flush(site: string, home: string): Promise<void> {
    const group = this.#group;
    const { ledger } = group;
    const pending = ledger.missing(site, home);
    await group.call(site, (node, call) => node.flush(bucket, call), patienceMs);
    if (!ledger.risks.isEmpty || group.rolesIn(site)?.home !== home) return;
    for (const { name } of ledger.missing(site, home).filter((version) => pending.includes(version)))
      group.fail(`site ${site} forwards a request before the home ${home} has ${name}`);
  }
}
