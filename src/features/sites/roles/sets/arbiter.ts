/**
 * A standby that loses contact cannot tell whether the home is down or only the link is cut. The *arbiter*, a database
 * in a third place, tells the two cases apart. It has one record for each set, and every write of it is conditional.
 */
import type { CallOptions } from '../../../../base/async/abort.ts';
import { equalBytes, utf8 } from '../../../../base/bytes.ts';
import { type Clock, deadline } from '../../../../base/clock.ts';
import { CopysetError } from '../../../../base/errors.ts';
import { newId } from '../../../../contracts/storage/ids.ts';
import {
  defineRecord,
  enumField,
  idField,
  optional,
  type RecordOf,
  required,
  uintField,
} from '../../../../store/catalog/codec.ts';
import type { SetsRecord } from '../../group/failover-sets.ts';
import type { SetName } from '../../protocol/core/sets.ts';
import type { SiteDependencies } from '../../protocol/dependencies.ts';
import { needsArbiter } from '../../replication.ts';
import type { Sides } from './records.ts';

const fields = {
  /**
   * - `ready`: the standby may take over, if it has heard of `count`.
   * - `released`: the home may go on alone.
   * - `claimed`: the standby takes over, and had everything.
   * - `overruled`: an operator has forced a failover to a standby that may lack something.
   */
  state: required(1, enumField(['ready', 'released', 'claimed', 'overruled'])),
  /** The count of the site that has written the record. A site whose own count is lower was restored. */
  count: required(2, uintField),
  /** In the last two states: the highest epoch that the standby gives a bucket. */
  epoch: optional(3, uintField),
  /** A random id, so that every heartbeat changes the record. */
  nonce: required(4, idField<string>()),
};

export type ArbiterRecord = RecordOf<typeof fields>;
const recordCodec = defineRecord('set in the arbiter', 1, fields);

/** How often the home writes the record, and the standby reads it. */
export const heartbeatMs = 1_000;
/** After this time, a standby gives up a silent home, and a home gives up a standby that fails. */
export const maxSilenceMs = 6_000;
/** A site that has stopped granting leases waits this long before it goes on alone. */
export const leaseMs = 2_000;
const maxCallMs = 2_000;

/** A value as it was read. `replace` resolves with false if it has changed since. */
type Value = { readonly value: Uint8Array | undefined; readonly replace: (next: Uint8Array) => Promise<boolean> };

export async function readValue(
  { arbiter, context }: SiteDependencies,
  name: string,
  options: CallOptions,
): Promise<Value> {
  if (arbiter === undefined) throw new CopysetError('precondition_failed', needsArbiter);
  const call = async <T>(work: (call: CallOptions) => Promise<T>) => {
    using limit = deadline(context.clock, maxCallMs, 'a call to the arbiter', options);
    return await work({ signal: limit.signal });
  };
  const key = utf8(name);
  const value = (await call((each) => arbiter.get(key, each)))?.value;
  const expect = [value === undefined ? ({ kind: 'absent', key } as const) : ({ kind: 'value', key, value } as const)];
  const replace = async (next: Uint8Array) =>
    (await call((each) => arbiter.commit({ expect, put: [{ key, value: next }] }, each))).committed;
  return { value, replace };
}

/** The record of one set, as it was read. */
export type Entry = {
  readonly record: ArbiterRecord | undefined;
  readonly value: Uint8Array | undefined;
  /** Resolves with false if the record has changed since it was read. */
  readonly replace: (record: Omit<ArbiterRecord, 'nonce'>) => Promise<boolean>;
};

export async function readEntry({ deps, group }: Sides, set: SetName, options: CallOptions): Promise<Entry> {
  const { value, replace } = await readValue(deps, `set/${group.id}/${set.home}/${set.standby}`, options);
  return {
    record: value && recordCodec.decode(value),
    value,
    replace: (record) => replace(recordCodec.encode({ ...record, nonce: newId<string>(deps.context.random) })),
  };
}

export function isClaim(record: ArbiterRecord | undefined): boolean {
  return record?.state === 'claimed' || record?.state === 'overruled';
}

/**
 * Whether the home must meet its standby before it may change the record, because that site may have taken over, or
 * because the home was restored. `own` must have been read after the record.
 */
export function isForeign(record: ArbiterRecord | undefined, own: SetsRecord): boolean {
  return isClaim(record) || (record?.count ?? 0) > own.count;
}

/** Whether the record proves that the standby has everything. A home never goes on alone while there is a claim. */
export function mayClaim(record: ArbiterRecord | undefined, { heardCount }: SetsRecord): boolean {
  return (record?.state === 'ready' || record?.state === 'claimed') && record.count <= heardCount;
}

/** Tells for how long a record has stood still. */
export class Silence {
  readonly #clock: Clock;
  #seen: { readonly value: Uint8Array; readonly sinceMs: number } | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  note({ value = new Uint8Array() }: Entry): void {
    if (this.#seen === undefined || !equalBytes(this.#seen.value, value))
      this.#seen = { value, sinceMs: this.#clock.monotonicMs() };
  }

  get ms(): number {
    return this.#seen === undefined ? 0 : this.#clock.monotonicMs() - this.#seen.sinceMs;
  }
}
