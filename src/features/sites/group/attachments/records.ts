/**
 * The attachments in this site's catalog. Each has a *shared* record, which the sites exchange. Its hosting site also
 * has the *definition*, which the commands change and the jobs use. One commit changes both, so a site that learns of a
 * move stops in the same step.
 */
import type { CallOptions } from '../../../../base/async/abort.ts';
import { utf8 } from '../../../../base/bytes.ts';
import type { Clock } from '../../../../base/clock.ts';
import { CopysetError } from '../../../../base/errors.ts';
import {
  type AttachmentRecord,
  additionKey,
  allAttachments,
  allEdges,
  allTargets,
  attachmentCodec,
  attachmentKey,
  edgeCodec,
  edgeKey,
  edgeReportKey,
  targetCodec,
  targetKey,
  targetRunKey,
} from '../../../../store/catalog/records/attachment.ts';
import { type GroupRecord, groupCodec, groupKey } from '../../../../store/catalog/records/group.ts';
import {
  absent,
  asRead,
  collectRecords,
  commitEach,
  readRecord,
  type Stored,
  scanRecords,
  transact,
  unchanged,
} from '../../../../store/catalog/stored.ts';
import type { Commit, Kv } from '../../../../store/kv/kv.ts';
import { membersOf } from '../site-list.ts';
import { type Definition, idOf, isRemoved, withOwnChanges } from './versions.ts';

type Change = (current: AttachmentRecord | undefined) => AttachmentRecord | undefined;

/** The number of removals that are remembered. A site that misses more than that can bring the oldest ones back. */
const maxRemovals = 1_000;

export class AttachmentRecords {
  readonly #kv: Kv;
  readonly #clock: Clock;

  constructor(kv: Kv, clock: Clock) {
    this.#kv = kv;
    this.#clock = clock;
  }

  async readGroup(options: CallOptions): Promise<GroupRecord | undefined> {
    return (await readRecord(this.#kv, groupCodec, groupKey, options))?.record;
  }

  /** Returns the shared records in the order of their ids. */
  readShared(options: CallOptions): Promise<AttachmentRecord[]> {
    return collectRecords(this.#kv, attachmentCodec, allAttachments, options);
  }

  /** Returns the attachments that exist, including the changes that this site has not shared yet. */
  async readCurrent(group: GroupRecord, options: CallOptions): Promise<AttachmentRecord[]> {
    const all = await this.#readAll(group, options);
    return all.flatMap(({ current }) => (current === undefined || isRemoved(current) ? [] : [current]));
  }

  /** Stores what commands have changed in the shared records, and deletes the records that are no longer needed. */
  async share(group: GroupRecord, options: CallOptions): Promise<void> {
    const all = await this.#readAll(group, options);
    for (const { id, shared, current } of all) {
      const wasNeverShared = shared === undefined && current !== undefined && isRemoved(current);
      if (current !== shared && !wasNeverShared) await this.change(id, (record) => record, options);
    }
    const removals = all.flatMap(({ shared }) => (shared !== undefined && isRemoved(shared) ? [shared] : []));
    const oldest = removals.sort((left, right) => right.changedAtMs - left.changedAtMs).slice(maxRemovals);
    await this.#delete(oldest, options);
  }

  /** Deletes the shared records. The site keeps its own targets and edges. */
  async forgetAll(options: CallOptions): Promise<void> {
    await this.#delete(await this.readShared(options), options);
  }

  /**
   * Replaces a record, and starts or stops using its definition if the hosting site changes. Resolves with the new
   * record. Rejects with `already_exists` if this site would get a second target or edge of the same name.
   */
  change(id: string, change: Change, options: CallOptions): Promise<AttachmentRecord | undefined> {
    const key = attachmentKey(id);
    const attempt = async () => {
      const group = await this.readGroup(options);
      if (group === undefined) throw new CopysetError('precondition_failed', 'This site has left its group');
      // The shared record is read first. The commit expects it, and so notices a move between the two reads.
      const shared = await readRecord(this.#kv, attachmentCodec, key, options);
      const own = await this.#findDefinition(id, options);
      const current = this.#currentOf(group, shared?.record, own?.record);
      const next = change(current);
      const local = next && next !== current ? await this.#planDefinition(next, own, group.self, options) : {};
      const commit = {
        expect: [asRead(key, shared), ...(own ? [unchanged(own)] : []), ...(local.expect ?? [])],
        put: [...(next ? [{ key, value: attachmentCodec.encode(next) }] : []), ...(local.put ?? [])],
        delete: [...(next ? [] : [key]), ...(local.delete ?? [])],
        isEssential: true,
      };
      return { commit, value: next };
    };
    return transact(this.#kv, attempt, options);
  }

  async #planDefinition(
    next: AttachmentRecord,
    own: Stored<Definition> | undefined,
    self: string,
    options: CallOptions,
  ): Promise<Commit> {
    if (next.hostingSite === self && !isRemoved(next)) return await this.#planUse(next, own, options);
    if (own === undefined) return {};
    const { target, edge } = own.record;
    // Without its token, the job of the target can commit nothing, and so begins no further write.
    if (target !== undefined) return { delete: [own.key, targetRunKey(target.id)] };
    // An edge that has only moved must not be told to delete its data.
    if (!isRemoved(next)) return { delete: [own.key, edgeReportKey(edge.id)] };
    const value = edgeCodec.encode({ ...edge, removedAtMs: edge.removedAtMs ?? Math.floor(this.#clock.wallMs()) });
    return { put: [{ key: own.key, value }] };
  }

  async #planUse(
    { id, kind, target, edge }: AttachmentRecord,
    own: Stored<Definition> | undefined,
    options: CallOptions,
  ): Promise<Commit> {
    const kv = this.#kv;
    const clash = (name: string) => new CopysetError('already_exists', `This site has another ${kind} named ${name}`);
    if (target !== undefined) {
      const key = targetKey(target.name);
      if (own === undefined && (await kv.get(key, options)) !== undefined) throw clash(target.name);
      return { expect: own ? [] : [absent(key)], put: [{ key, value: targetCodec.encode(target) }] };
    }
    if (edge === undefined) return {};
    const before = await kv.get(additionKey, options);
    const others = (await collectRecords(kv, edgeCodec, allEdges, options)).filter((other) => other.id !== id);
    if (others.some(({ name, removedAtMs }) => name === edge.name && removedAtMs === undefined)) throw clash(edge.name);
    return {
      expect: [asRead(additionKey, before && { ...before, record: undefined })],
      put: [
        { key: edgeKey(id), value: edgeCodec.encode(edge) },
        { key: additionKey, value: utf8(id) },
      ],
    };
  }

  async #readAll(group: GroupRecord, options: CallOptions) {
    const shared = new Map((await this.readShared(options)).map((record) => [record.id, record]));
    const definitions: Definition[] = [
      ...(await collectRecords(this.#kv, targetCodec, allTargets, options)).map((target) => ({ target })),
      ...(await collectRecords(this.#kv, edgeCodec, allEdges, options)).map((edge) => ({ edge })),
    ];
    const own = new Map(definitions.map((definition) => [idOf(definition), definition]));
    return [...new Set([...shared.keys(), ...own.keys()])].map((id) => ({
      id,
      shared: shared.get(id),
      current: this.#currentOf(group, shared.get(id), own.get(id)),
    }));
  }

  async #findDefinition(id: string, options: CallOptions): Promise<Stored<Definition> | undefined> {
    const edge = await readRecord(this.#kv, edgeCodec, edgeKey(id), options);
    if (edge !== undefined) return { ...edge, record: { edge: edge.record } };
    for await (const stored of scanRecords(this.#kv, targetCodec, allTargets, options))
      if (idOf({ target: stored.record }) === id) return { ...stored, record: { target: stored.record } };
    return undefined;
  }

  #currentOf(group: GroupRecord, shared: AttachmentRecord | undefined, own: Definition | undefined) {
    const kept = shared !== undefined && belongsTo(group, shared) ? shared : undefined;
    return withOwnChanges(kept, own, { self: group.self, nowMs: this.#clock.wallMs() });
  }

  async #delete(records: readonly AttachmentRecord[], options: CallOptions): Promise<void> {
    const deletions = records.map(({ id }) => ({ delete: [attachmentKey(id)] }));
    await commitEach(this.#kv, deletions, options);
  }
}

/**
 * Whether the record still concerns the group. A site that leaves takes its targets and edges with it, but the removals
 * that it has made stay in force.
 */
export function belongsTo(group: GroupRecord, record: AttachmentRecord): boolean {
  return isRemoved(record) || membersOf(group).some(({ id }) => id === record.hostingSite);
}
