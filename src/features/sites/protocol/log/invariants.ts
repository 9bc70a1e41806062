/** The invariants of a bucket's log and of the log writer's cursor. They are checked before each commit. */
import { assert } from '../../../../base/assert.ts';
import { type LogCursor, type LogHead, logHeadCodec } from '../../../../store/catalog/records/bucket-log.ts';

/** Encodes a head for a commit. Throws `bug` if the head does not describe a range of batches. */
export function encodeHead(head: LogHead): Uint8Array {
  const { start, end } = head;
  assert(start.sequence <= end.sequence, 'a log does not start after its end');
  assert(start.sequence < end.sequence || start.nonce === end.nonce, 'an empty log starts at its end');
  return logHeadCodec.encode(head);
}

/** Throws `bug` if the new cursor would make the log writer append a change twice. */
export function assertCursorAdvances(before: LogCursor, after: LogCursor): void {
  assert(after.generation === before.generation, 'a cursor keeps its generation');
  const distance = after.revision - before.revision || after.logged - before.logged;
  assert(distance >= 0, 'the cursor of the bucket logs never moves back');
}
