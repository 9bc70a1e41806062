/** Pure functions that make new versions of an attachment's record, and decide which of two versions counts. */
import { assert } from '../../../../base/assert.ts';
import { equalBytes } from '../../../../base/bytes.ts';
import {
  type AttachmentRecord,
  attachmentCodec,
  type EdgeRecord,
  firstIdOf,
  type TargetRecord,
} from '../../../../store/catalog/records/attachment.ts';

/** The record with which this site copies to a target or serves an edge. */
export type Definition =
  | { readonly target: TargetRecord; readonly edge?: undefined }
  | { readonly edge: EdgeRecord; readonly target?: undefined };

export type HostingSite = { readonly id: string; readonly name: string };

/** A target remembers this many of its latest ids, besides its first one. */
const maxFormerIds = 8;

export function idOf({ target, edge }: Definition): string {
  return target === undefined ? edge.id : firstIdOf(target);
}

export function isRemoved({ target, edge }: AttachmentRecord): boolean {
  return target === undefined && edge === undefined;
}

/**
 * Orders the versions in the same way at all sites. The removal of an edge is final, because the edge may be stolen.
 * Otherwise a move overrides whatever the previous hosting site has done since.
 */
export function isNewer(left: AttachmentRecord, right: AttachmentRecord | undefined): boolean {
  if (right === undefined) return true;
  if (left.kind === 'edge' && isRemoved(left) !== isRemoved(right)) return isRemoved(left);
  if (left.moves !== right.moves) return left.moves > right.moves;
  return left.hostingSite === right.hostingSite
    ? left.changedAtMs > right.changedAtMs
    : left.hostingSite > right.hostingSite;
}

/** Returns the next version if commands have added, changed or removed the definition since `shared` was stored. */
export function withOwnChanges(
  shared: AttachmentRecord | undefined,
  own: Definition | undefined,
  { self, nowMs }: { readonly self: string; readonly nowMs: number },
): AttachmentRecord | undefined {
  const changedAtMs = nextTime(shared, nowMs);
  if (own === undefined) {
    if (shared?.hostingSite !== self || isRemoved(shared)) return shared;
    return { ...shared, changedAtMs, target: undefined, edge: undefined };
  }
  const { target, edge } = own;
  const first = { id: idOf(own), kind: edge ? 'edge' : 'target', moves: edge?.moves ?? 0 } as const;
  const next = { ...first, ...shared, hostingSite: self, changedAtMs, target, edge };
  if (edge?.removedAtMs !== undefined) return shared && isRemoved(shared) ? shared : { ...next, edge: undefined };
  const isSame = shared && equalBytes(attachmentCodec.encode({ ...shared, changedAtMs }), attachmentCodec.encode(next));
  return isSame ? shared : next;
}

export function withoutFormerSite(record: AttachmentRecord, nowMs: number): AttachmentRecord {
  return { ...record, formerSite: undefined, changedAtMs: nextTime(record, nowMs) };
}

/**
 * Returns the version in which `to` is the hosting site. It depends on no clock, so a forced move gives the same
 * version as a handover whose answer was lost. A target gets `targetId`, because the records of its copies stay behind.
 */
export function movedTo(
  record: AttachmentRecord,
  { from, to, targetId }: { readonly from: HostingSite; readonly to: HostingSite; readonly targetId: string },
): AttachmentRecord {
  assert(
    record.hostingSite === from.id && from.id !== to.id && !isRemoved(record),
    'an attachment moves from its site',
  );
  const { target, edge, formerSite = from.name } = record;
  const moves = record.moves + 1;
  return {
    ...record,
    hostingSite: to.id,
    moves,
    changedAtMs: record.changedAtMs + 1,
    formerSite: formerSite === to.name ? undefined : formerSite,
    target: target && {
      ...target,
      id: targetId,
      firstId: firstIdOf(target),
      formerIds: [...(target.formerIds ?? []), target.id].slice(-maxFormerIds),
    },
    edge: edge && { ...edge, moves },
  };
}

function nextTime(record: AttachmentRecord | undefined, nowMs: number): number {
  return Math.max(Math.floor(nowMs), (record?.changedAtMs ?? 0) + 1);
}
