/**
 * Remembers the tokens that have ended before they expire: used sign-in links and closed sessions of the console. They
 * are in the catalog, so that all nodes and later starts refuse them.
 */

import { type CallOptions, raceAbort, throwIfAborted } from '../../base/async/abort.ts';
import { utf8 } from '../../base/bytes.ts';
import { type Clock, deadline } from '../../base/clock.ts';
import { throwIfBug } from '../../base/errors.ts';
import { sha256 } from '../../base/hash/hash.ts';
import {
  defineRecord,
  keyOf,
  listField,
  type RecordOf,
  rangeOf,
  recordField,
  required,
  textField,
  uintField,
} from '../../store/catalog/codec.ts';
import { asRead, commitEach, readRecord, transact } from '../../store/catalog/stored.ts';
import type { Kv } from '../../store/kv/kv.ts';

/** The tokens of one scope cannot push out those of another. */
export type Token = { readonly scope: string; readonly id: string; readonly expiresAtMs: number };

const tokenFields = { id: required(1, textField), expiresAtMs: required(2, uintField) };

const fields = {
  /** The token that expires first comes first. */
  tokens: required(1, listField(recordField(defineRecord('ended token', 1, tokenFields)))),
  /** All tokens that expire up to this time count as ended, because one of them did not fit into the list. */
  throughMs: required(2, uintField),
};

type EndedTokensRecord = RecordOf<typeof fields>;
export const endedTokensCodec = defineRecord('ended tokens', 1, fields);
export const allEndedTokens = rangeOf('endedTokens');

/** `digest` is the hash of the scope, whose name can be long. */
export function endedTokensKey(digest: Uint8Array): Uint8Array {
  return keyOf('endedTokens', digest);
}

type Dependencies = {
  readonly kv: Kv;
  readonly clock: Clock;
  /** Called when the catalog has failed or is slow. */
  readonly onFailure: (error: unknown) => void;
};

const maxTokensPerScope = 100;
const sweptRecords = 100;
const catalogTimeoutMs = 3_000;

export class EndedTokens {
  readonly #deps: Dependencies;

  constructor(deps: Dependencies) {
    this.#deps = deps;
  }

  /** Rejects if the catalog fails. */
  async has(token: Token, options: CallOptions): Promise<boolean> {
    return includes((await readRecord(this.#deps.kv, endedTokensCodec, keyOfToken(token), options))?.record, token);
  }

  /** Like `has`, but resolves with undefined if the catalog fails or is slow. */
  hasIfKnown(token: Token, options: CallOptions): Promise<boolean | undefined> {
    return this.#ifCatalogWorks((call) => this.has(token, call), options);
  }

  /**
   * Resolves with false if the token had ended before, and with undefined if the catalog fails or is slow. Of several
   * calls at the same time, only one gets true.
   */
  async end(token: Token, options: CallOptions): Promise<boolean | undefined> {
    const isNew = await this.#ifCatalogWorks((call) => this.#store(token, call), options);
    if (isNew === true) await this.#ifCatalogWorks((call) => this.#sweep(call), options);
    return isNew;
  }

  async #store(token: Token, options: CallOptions): Promise<boolean> {
    const { kv, clock } = this.#deps;
    const key = keyOfToken(token);
    const first = await readRecord(kv, endedTokensCodec, key, options);
    // A catalog that rejects writes can still tell that the token has ended.
    if (includes(first?.record, token)) return false;
    const attempt = async () => {
      const stored = await readRecord(kv, endedTokensCodec, key, options);
      if (includes(stored?.record, token)) return { commit: {}, value: false };
      const value = endedTokensCodec.encode(withToken(stored?.record, token, clock.wallMs()));
      return { commit: { expect: [asRead(key, stored)], put: [{ key, value }], isEssential: true }, value: true };
    };
    return transact(kv, attempt, options);
  }

  /** Deletes records whose tokens have all expired. */
  async #sweep(options: CallOptions): Promise<void> {
    const { kv, clock } = this.#deps;
    const { entries } = await kv.range({ ...allEndedTokens, limit: sweptRecords }, options);
    const deletions = entries
      .filter(({ value }) => endedTokensCodec.decode(value).tokens.every((each) => each.expiresAtMs < clock.wallMs()))
      .map(({ key, value }) => ({ expect: [{ kind: 'value', key, value } as const], delete: [key] }));
    await commitEach(kv, deletions, options);
  }

  async #ifCatalogWorks<T>(work: (call: CallOptions) => Promise<T>, options: CallOptions): Promise<T | undefined> {
    using limit = deadline(this.#deps.clock, catalogTimeoutMs, 'checking a token in the catalog', options);
    try {
      return await raceAbort(work({ signal: limit.signal }), limit.signal);
    } catch (error) {
      throwIfAborted(options.signal);
      throwIfBug(error);
      this.#deps.onFailure(error);
      return undefined;
    }
  }
}

function keyOfToken({ scope }: Token): Uint8Array {
  return endedTokensKey(sha256(utf8(scope)));
}

function includes(record: EndedTokensRecord | undefined, { id, expiresAtMs }: Token): boolean {
  return record !== undefined && (expiresAtMs <= record.throughMs || record.tokens.some((each) => each.id === id));
}

function withToken(record: EndedTokensRecord | undefined, { id, expiresAtMs }: Token, nowMs: number) {
  const valid = record?.tokens.filter((each) => each.expiresAtMs >= nowMs) ?? [];
  const all = [...valid, { id, expiresAtMs: Math.ceil(expiresAtMs) }];
  all.sort((left, right) => left.expiresAtMs - right.expiresAtMs);
  const throughMs = Math.max(record?.throughMs ?? 0, all.at(-maxTokensPerScope - 1)?.expiresAtMs ?? 0);
  return { tokens: all.slice(-maxTokensPerScope), throughMs };
}
