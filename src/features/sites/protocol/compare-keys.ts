/**
 * Replication needs no encryption key, but a site that takes over does. So the sites of a bucket with automatic
 * failover compare their keys. No secret crosses the link:
 *
 * - Master keys are compared by their ids. The files need not be equal, so a rotation in two steps changes nothing.
 * - The address of a key service proves nothing, because each site may reach it in its own way. So a site gets a data
 *   key that no object uses, and has the other site decrypt its id.
 */
import { type CallOptions, raceAbort } from '../../../base/async/abort.ts';
import { deadline } from '../../../base/clock.ts';
import { defaultKeyName, keyNameOf } from '../../../base/encryption/key-source.ts';
import { currentKey } from '../../../base/encryption/master-keys.ts';
import { throwIfBug } from '../../../base/errors.ts';
import {
  defineRecord,
  flagField,
  listField,
  optional,
  type RecordOf,
  recordField,
  required,
  textField,
} from '../../../store/catalog/codec.ts';
import { isHome } from '../../../store/catalog/replicated.ts';
import { readUsedKeys } from '../../../store/catalog/used-keys.ts';
import type { ObjectContext } from '../../../store/object/context.ts';
import { answering, ask, type PeerMethod, type Peers } from '../peers.ts';
import { question } from './messages.ts';

const keyFields = {
  /** The ids of all master keys in the file. */
  ids: required(1, listField(textField)),
  currentId: optional(2, textField),
  /** The ids that the site's objects need. */
  usedIds: required(3, listField(textField)),
  names: required(4, listField(textField)),
  hasService: required(5, flagField),
};

const sampleFields = { name: required(1, textField), id: required(2, textField) };

type SiteKeys = RecordOf<typeof keyFields>;
type Sample = RecordOf<typeof sampleFields>;

/** Returns the other site's keys, and the names of the samples that its key service does not decrypt. */
const readKeys = question(
  'keys',
  { samples: required(1, listField(recordField(defineRecord('sample of a key', 1, sampleFields)))) },
  { ...keyFields, refused: required(6, listField(textField)) },
);

/** Each field is a phrase such as `master key 0123`, or undefined if that site has all keys of the other one. */
export type MissingKeys = { readonly there: string | undefined; readonly here: string | undefined };

const reuseMs = 1_000;
const maxCallMs = 10_000;
const maxServiceMs = 3_000;
const keepSamplesMs = 60_000;
const maxSamples = 16;

export class KeyComparison {
  readonly #context: ObjectContext;
  readonly #peers: Peers;
  readonly #stopping: AbortSignal;
  /** All buckets share the last comparison with a site. It has no `endedMs` while it runs. */
  readonly #calls = new Map<string, { readonly result: Promise<MissingKeys>; endedMs?: number }>();
  readonly #lastResults = new Map<string, MissingKeys>();
  #samples: { readonly names: string; readonly atMs: number; readonly all: Sample[] } | undefined;

  constructor(context: ObjectContext, peers: Peers, stopping: AbortSignal) {
    this.#context = context;
    this.#peers = peers;
    this.#stopping = stopping;
  }

  get method(): PeerMethod {
    return answering(readKeys, async ({ samples }, _, { signal }) => {
      const { keys, clock } = this.#context;
      using limit = deadline(clock, maxServiceMs, 'the key service', { signal });
      const refuses = async ({ name, id }: Sample) =>
        (await keys?.service?.find(name, id, { signal: limit.signal }).catch(throwIfBug)) === undefined ? name : [];
      const refused = (await Promise.all(samples.slice(0, maxSamples).map(refuses))).flat();
      return { ...(await this.#describe({ signal })), refused };
    });
  }

  /** Rejects if the site does not answer. */
  compare(site: string, { signal }: CallOptions): Promise<MissingKeys> {
    const { clock } = this.#context;
    let call = this.#calls.get(site);
    if (call === undefined || clock.monotonicMs() - (call.endedMs ?? Number.POSITIVE_INFINITY) >= reuseMs) {
      const begun: NonNullable<typeof call> = { result: this.#ask(site) };
      const end = () => {
        begun.endedMs = clock.monotonicMs();
      };
      begun.result.then(end, end);
      this.#calls.set(site, begun);
      call = begun;
    }
    return raceAbort(call.result, signal);
  }

  /** Returns the result of this process's last comparison that the site has answered. */
  lastWith(site: string): MissingKeys | undefined {
    return this.#lastResults.get(site);
  }

  /** Resolves with what the site lacks to take this one's place. A site without keys asks nobody. */
  async missingIn(site: string, options: CallOptions): Promise<string | undefined> {
    const { ring, service } = this.#context.keys ?? {};
    return (ring ?? service) === undefined ? undefined : (await this.compare(site, options)).there;
  }

  async #ask(site: string): Promise<MissingKeys> {
    using limit = deadline(this.#context.clock, maxCallMs, `the answer of site ${site}`, { signal: this.#stopping });
    const call = { signal: limit.signal };
    const samples = await this.#recentSamples(call);
    const other = await ask({ peers: this.#peers, site }, readKeys, { samples }, call);
    const own = await this.#describe(call);
    // A key that was deleted, or a service that is down, is missing in both sites alike.
    const refused = (await this.#takeSamples(other.refused, call)).map(({ name }) => name);
    const result = { there: describeMissing(own, other, refused), here: describeMissing(other, own, []) };
    this.#lastResults.set(site, result);
    return result;
  }

  /** A file that cannot be read counts as empty. `status` reports that by itself. */
  async #describe(options: CallOptions): Promise<SiteKeys> {
    const { kv, keys } = this.#context;
    const file = await keys?.ring?.reread().catch(throwIfBug);
    return {
      ids: file?.keys.map(({ id }) => id) ?? [],
      currentId: file === undefined ? undefined : currentKey(file).id,
      usedIds: await readUsedKeys(kv, options),
      names: file?.names ?? [],
      hasService: keys?.service !== undefined,
    };
  }

  /** The service's token need not allow listing keys, so this samples the defaults and the keys that were used last. */
  async #recentSamples(options: CallOptions): Promise<Sample[]> {
    const { keys, buckets, clock } = this.#context;
    if (keys?.service === undefined) return [];
    const defaults = (await buckets.where(isHome, options)).map(({ encryption }) => keyNameOf(encryption?.kmsKeyId));
    const chosen = [...new Set([defaultKeyName, ...defaults, ...keys.service.usedNames])].sort().slice(0, maxSamples);
    const [names, atMs] = [chosen.join(), clock.monotonicMs()];
    if (this.#samples?.names !== names || atMs - this.#samples.atMs >= keepSamplesMs)
      this.#samples = { names, atMs, all: await this.#takeSamples(chosen, options) };
    return this.#samples.all;
  }

  /** Leaves out the keys that this site cannot use either. */
  async #takeSamples(names: readonly string[], options: CallOptions): Promise<Sample[]> {
    const { keys, clock } = this.#context;
    using limit = deadline(clock, maxServiceMs, 'the key service', options);
    const take = async (name: string) => {
      const key = await keys?.service?.current(name, { signal: limit.signal }).catch(throwIfBug);
      return key === undefined ? [] : { name, id: key.id };
    };
    return (await Promise.all(names.map(take))).flat();
  }
}

/** A master key that neither site has is no difference, and neither is one that no object needs any more or yet. */
function describeMissing(home: SiteKeys, standby: SiteKeys, refused: readonly string[]): string | undefined {
  const needed = new Set([home.currentId, ...home.usedIds, ...standby.usedIds]);
  const ids = home.ids.filter((id) => needed.has(id) && !standby.ids.includes(id));
  // With a key service, the names in the file are not used.
  const names = home.hasService ? [] : home.names.filter((name) => !standby.names.includes(name));
  const missing = [
    ids.length > 0 && `master key ${ids.join(', ')}`,
    names.length > 0 && `named key ${names.join(', ')}`,
    home.hasService && !standby.hasService && 'a key service',
    standby.hasService && refused.length > 0 && `key ${refused.join(', ')} of the key service`,
  ];
  return missing.filter((each) => each !== false).join(' and ') || undefined;
}
