/** The calls between the members of a fleet. docs/formats/edge.md describes them. */
import {
  blockNameField,
  defineRecord,
  optional,
  type RecordOf,
  required,
  textField,
  uintField,
} from '../../../store/catalog/codec.ts';
import { wantedFields } from '../../sites/protocol/messages.ts';

const readFields = {
  name: required(1, blockNameField),
  /** Without these two offsets, the whole block is read. An empty range asks only whether the callee has it. */
  from: optional(2, uintField),
  to: optional(3, uintField),
};

export type ReadRequest = RecordOf<typeof readFields>;

/** Answers with bytes of a cached block, or rejects with `block.missing`. The callee never fetches anything. */
export const readCall = { name: 'read', request: defineRecord('read request of a member', 1, readFields) };

const loadFields = {
  name: wantedFields.name,
  bytes: wantedFields.bytes,
  of: wantedFields.of,
  /** The team in whose queue the fetch waits. The site never learns it. */
  team: optional(7, textField),
};

/** A member sends only this much of a team's name. */
export const maxTeamLength = 100;

export type LoadRequest = RecordOf<typeof loadFields>;

/**
 * Answers with no bytes when the callee has cached the block. Rejects with `disk.full` if it cannot store blocks, and
 * with the error of the site if that does not send the block.
 */
export const loadCall = { name: 'load', request: defineRecord('load request of a member', 1, loadFields) };
