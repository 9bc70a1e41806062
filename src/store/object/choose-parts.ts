/** Checks the list of parts with which a client completes an upload. */
import { hex } from '../../base/bytes.ts';
import type { ChecksumValue } from '../../base/checksum.ts';
import { CopysetError } from '../../base/errors.ts';
import type { PartRecord } from '../catalog/records/part.ts';
import { totalPartBytes } from '../catalog/uploads.ts';
import type { ObjectContext } from './context.ts';
import type { CompletedPart, Completion } from './store.ts';

/** Returns the stored parts that the client lists. */
export function chooseParts(
  { limits }: Pick<ObjectContext, 'limits'>,
  recorded: readonly PartRecord[],
  { parts: named, bytes: expectedBytes }: Completion,
): PartRecord[] {
  if (named.length === 0) throw refusal('part_order', 'completing an upload needs at least one part');
  const byNumber = new Map(recorded.map((part) => [part.number, part]));
  const chosen = named.map((part) => recordedPart(part, byNumber.get(part.number)));
  checkOrder(chosen);
  checkSizes(chosen, limits.minPartBytes);
  const bytes = totalPartBytes(chosen);
  if (expectedBytes !== undefined && expectedBytes !== bytes) {
    throw refusal('upload_size', `the parts have ${bytes} bytes, not ${expectedBytes}`);
  }
  return chosen;
}

function recordedPart({ number, etag, checksum }: CompletedPart, part: PartRecord | undefined): PartRecord {
  const isRight = checksum === undefined || checksumText(checksum) === checksumText(part?.checksum);
  if (part !== undefined && part.etag === etag && isRight) return part;
  throw new CopysetError('not_found', `part ${number} with this ETag and checksum was not uploaded`, {
    details: { what: 'part' },
  });
}

function checkOrder(parts: readonly PartRecord[]): void {
  const unordered = parts.find((part, at) => part.number <= (parts[at - 1]?.number ?? 0));
  if (unordered !== undefined) throw refusal('part_order', `part ${unordered.number} is not in ascending order`);
}

function checkSizes(parts: readonly PartRecord[], minPartBytes: number): void {
  const small = parts.slice(0, -1).find((part) => part.bytes < minPartBytes);
  if (small === undefined) return;
  throw refusal('part_size', `part ${small.number} has ${small.bytes} bytes; all but the last need ${minPartBytes}`);
}

function refusal(what: string, message: string): CopysetError {
  return new CopysetError('request.invalid', message, { details: { what } });
}

export function checksumText(checksum: ChecksumValue | undefined): string | undefined {
  return checksum && `${checksum.kind}:${hex(checksum.digest)}`;
}
