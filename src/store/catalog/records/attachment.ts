/**
 * Describes a target or edge in the site's group. Each site keeps this record so that it can take over from the
 * hosting site. docs/design/failover.md explains the design.
 */
import { enumField, idField, recordField, textField, uintField } from '../codec/fields.ts';
import { idKey, keyOf, rangeOf, textKey } from '../codec/keys.ts';
import { defineRecord, optional, type RecordOf, required } from '../codec/record.ts';
import { edgeCodec } from './edge.ts';
import { targetCodec } from './target.ts';

const fields = {
  /** The id of the edge, or the first id of the target. */
  id: required(1, idField<string>()),
  kind: required(2, enumField(['target', 'edge'])),
  /** The id of the site that copies to the target or serves the edge. Only that site changes the definition. */
  hostingSite: required(3, idField<string>()),
  /** How often the hosting site has changed. */
  moves: required(4, uintField),
  /** The time of the last change. It grows with every change, whatever the clock says. */
  changedAtMs: required(5, uintField),
  /** The name of the site to which a failback returns the target or edge. It is never the hosting site's name. */
  formerSite: optional(6, textField),
  /** The definition is in one of the next two fields. A record with neither says that it was removed. */
  target: optional(7, recordField(targetCodec)),
  edge: optional(8, recordField(edgeCodec)),
};

export type AttachmentRecord = RecordOf<typeof fields>;
export const attachmentCodec = defineRecord('attachment', 1, fields);
export const allAttachments = rangeOf('group', textKey('a'));

export function attachmentKey(id: string): Uint8Array {
  return keyOf('group', textKey('a'), idKey(id));
}
