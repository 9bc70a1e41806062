/** Reads and writes the claims on volumes. startup/volumes/volume-claims.ts explains their purpose. */
import type { CallOptions } from '../../base/async/abort.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import type { Kv } from '../kv/kv.ts';
import { missingMark } from './history.ts';
import {
  allWithheld,
  claimKey,
  type HistoryMark,
  markCodec,
  type WithheldRecord,
  withheldCodec,
  withheldKey,
} from './records/history-mark.ts';
import { absent, asRead, collectRecords, readRecord, scanRecords, unchanged } from './stored.ts';

/** Whether the claim was made on this catalog, or an operator has confirmed that its site is gone. */
export async function hasClaim(kv: Kv, { writer, count }: HistoryMark, options: CallOptions): Promise<boolean> {
  return ((await readRecord(kv, markCodec, claimKey(writer), options))?.record.count ?? 0) >= count;
}

/** Adds a claim if `previous` is still the newest one of its writer. Resolves with whether it did. */
export async function addClaim(
  kv: Kv,
  { claim, previous }: { readonly claim: HistoryMark; readonly previous: HistoryMark | undefined },
  options: CallOptions,
): Promise<boolean> {
  const key = claimKey(claim.writer);
  const expect = [previous ? ({ kind: 'value', key, value: markCodec.encode(previous) } as const) : absent(key)];
  const put = [{ key, value: markCodec.encode(claim) }];
  return (await kv.commit({ expect, put, isEssential: true }, options)).committed;
}

/**
 * Records that the catalog lacks the claim on a volume. It also counts as old from then on, which stops its backups and
 * its garbage collection. Resolves with true if the volume was not withheld before.
 */
export async function withhold(kv: Kv, volume: VolumeId, claim: HistoryMark, options: CallOptions): Promise<boolean> {
  const key = withheldKey(volume);
  const before = (await readRecord(kv, withheldCodec, key, options))?.record;
  if (before?.writer === claim.writer && before.count === claim.count) return false;
  // An operator may have accepted the claim since the caller judged it.
  const known = await readRecord(kv, markCodec, claimKey(claim.writer), options);
  if ((known?.record.count ?? 0) >= claim.count) return false;
  const expect = [asRead(claimKey(claim.writer), known)];
  const put = [{ key, value: withheldCodec.encode({ ...claim, volume }) }, missingMark(claim)];
  const { committed } = await kv.commit({ expect, put, isEssential: true }, options);
  return committed && before === undefined;
}

export async function stopWithholding(kv: Kv, volume: VolumeId, options: CallOptions): Promise<void> {
  const key = withheldKey(volume);
  if ((await kv.get(key, options)) !== undefined) await kv.commit({ delete: [key], isEssential: true }, options);
}

export function readWithheld(kv: Kv, options: CallOptions = {}): Promise<WithheldRecord[]> {
  return collectRecords(kv, withheldCodec, allWithheld, options);
}

/**
 * Adds the claims of the withheld volumes to the catalog, so that they can be opened. It covers only the claims that
 * were seen so far. If the other site uses a volume again, that volume is withheld again.
 */
export async function acceptClaims(kv: Kv, options: CallOptions): Promise<void> {
  for await (const withheld of scanRecords(kv, withheldCodec, allWithheld, options)) {
    const { writer, count, atMs } = withheld.record;
    const key = claimKey(writer);
    const known = await readRecord(kv, markCodec, key, options);
    const put = (known?.record.count ?? 0) < count ? [{ key, value: markCodec.encode({ writer, count, atMs }) }] : [];
    const expect = [unchanged(withheld), asRead(key, known)];
    await kv.commit({ expect, put, delete: [withheld.key], isEssential: true }, options);
  }
}
