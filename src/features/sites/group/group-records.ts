/** Reads and changes this site's record of its group, and keeps the latest record in memory for TLS handshakes. */

import type { CallOptions } from '../../../base/async/abort.ts';
import { equalBytes } from '../../../base/bytes.ts';
import { decrypt, encrypt } from '../../../base/encryption/cipher.ts';
import { CopysetError } from '../../../base/errors.ts';
import { SecretBox } from '../../../store/access/credentials.ts';
import {
  type GroupRecord,
  groupCodec,
  groupKey,
  groupSecretsLabel as label,
  siteEntryCodec,
} from '../../../store/catalog/records/group.ts';
import { readRecord, type Stored, transact, unchanged } from '../../../store/catalog/stored.ts';
import type { Commit } from '../../../store/kv/kv.ts';
import type { GroupDependencies } from './dependencies.ts';
import { countChange, readPosition } from './history.ts';
import { assertGroupChange } from './invariants.ts';
import type { OpenGroup } from './pair-keys.ts';
import { type GroupPosition, type GroupSecrets, groupSecretsCodec } from './records.ts';
import { isHome } from './site-list.ts';

export type GroupState = OpenGroup & { readonly stored: Stored<GroupRecord>; readonly position: Stored<GroupPosition> };

export class GroupRecords {
  readonly deps: GroupDependencies;
  #latest: OpenGroup | undefined;
  #startedReads = 0;
  /**
   * The number of the read that `#latest` comes from. Invariant: it only rises, so a slow read never replaces a newer
   * one.
   */
  #latestRead = 0;

  constructor(deps: GroupDependencies) {
    this.deps = deps;
  }

  /** The result of the latest read. It is undefined if this site is in no group, or cannot decrypt the secrets. */
  get latest(): OpenGroup | undefined {
    return this.#latest;
  }

  get dataKey(): Uint8Array {
    if (this.deps.dataKey !== undefined) return this.deps.dataKey;
    throw new CopysetError(
      'precondition_failed',
      'This site runs with another root key than before, so it cannot decrypt its secrets or work with other sites. ' +
        'Start it with the previous root key',
    );
  }

  /** Encrypts and decrypts the secrets of access keys. */
  get box(): SecretBox {
    return new SecretBox({ dataKey: this.dataKey, rootSecret: this.deps.account.current.key.secretAccessKey });
  }

  /** Reads the record from the catalog. Resolves with undefined if this site is in no group. */
  async read(options: CallOptions): Promise<Stored<GroupRecord> | undefined> {
    const read = ++this.#startedReads;
    const stored = await readRecord(this.deps.kv, groupCodec, groupKey, options);
    if (read > this.#latestRead) {
      this.#latestRead = read;
      this.#latest = stored && this.deps.dataKey && this.#open(stored.record);
    }
    return stored;
  }

  /** Reads the record and the position. Rejects with `precondition_failed` if this site is in no group. */
  async require(options: CallOptions): Promise<GroupState> {
    // The position is read first, so that the record is at least as new as the position claims.
    const position = await readPosition(this.deps.kv, options);
    const stored = await this.read(options);
    if (stored === undefined || position === undefined) throw noGroup();
    return { ...this.#open(stored.record), stored, position };
  }

  /** Changes the record. At the home, a change of the site list is counted, so that the other sites copy it. */
  async change(edit: (state: GroupState) => GroupRecord, options: CallOptions): Promise<void> {
    const attempt = async () => {
      const state = await this.require(options);
      return { commit: this.#commitOf(state, edit(state)), value: undefined };
    };
    await transact(this.deps.kv, attempt, options);
    await this.read(options);
  }

  encrypt(secrets: GroupSecrets): Uint8Array {
    return encrypt(this.dataKey, { text: groupSecretsCodec.encode(secrets), label, random: this.deps.random });
  }

  #commitOf({ stored, position }: GroupState, group: GroupRecord): Commit {
    const value = groupCodec.encode(group);
    if (equalBytes(value, stored.value)) return {};
    assertGroupChange(stored.record, group);
    const commit = { expect: [unchanged(stored)], put: [{ key: groupKey, value }] };
    const listOf = ({ sites }: GroupRecord) => Buffer.concat(sites.map((site) => siteEntryCodec.encode(site)));
    const isCounted = isHome(group) && !listOf(group).equals(listOf(stored.record));
    return isCounted ? countChange(this.deps, commit, { group, position }) : commit;
  }

  /** Unchanged secrets stay the same object, because pair-keys.ts keeps the derived keys with it. */
  #open(group: GroupRecord): OpenGroup {
    const known = this.#latest;
    if (known !== undefined && equalBytes(known.group.encryptedSecrets, group.encryptedSecrets))
      return { group, secrets: known.secrets };
    const bytes = decrypt(this.dataKey, group.encryptedSecrets, label);
    if (bytes === undefined) throw new CopysetError('format.damaged', "the group's secrets cannot be decrypted");
    return { group, secrets: groupSecretsCodec.decode(bytes) };
  }
}

export function noGroup(): CopysetError {
  return new CopysetError(
    'precondition_failed',
    'This site is in no group. Found one with `copyset site invite NAME`, or join one with `copyset site join`',
  );
}
