/**
 * The record of an event that waits for a webhook. The commit of a change writes it (../events.ts), and features/events
 * delivers and deletes it.
 */
import {
  defineRecord,
  keyOf,
  optional,
  type RecordOf,
  rangeOf,
  required,
  terminator,
  textField,
  textKey,
  uintField,
} from '../codec.ts';

const eventFields = {
  /** A name from `eventNames`, or `TestEvent`. */
  name: required(1, textField),
  /** The time of the event in milliseconds, times 1,024, plus a counter. */
  sequence: required(2, uintField),
  bucket: required(3, textField),
  ruleId: required(4, textField),
  principal: required(5, textField),
  address: required(6, textField),
  requestId: required(7, textField),
  key: optional(8, textField),
  versionId: optional(9, textField),
  bytes: optional(10, uintField),
  etag: optional(11, textField),
};

export type EventRecord = RecordOf<typeof eventFields>;
export const eventCodec = defineRecord('event', 1, eventFields);

/** The part of a webhook's queue that belongs to one team. */
export type TeamEvents = { readonly webhook: string; readonly team: string };

/** The events of a team sort by time. `digest` keeps apart those that several nodes create at the same time. */
export function eventKey({ webhook, team }: TeamEvents, sequence: number, digest: Uint8Array): Uint8Array {
  const time = Buffer.alloc(8);
  time.writeBigUInt64BE(BigInt(sequence));
  return keyOf('event', textKey(webhook), terminator, textKey(team), terminator, time, digest.subarray(0, 8));
}

export function eventsFor(webhook: string) {
  return rangeOf('event', textKey(webhook), terminator);
}

export function eventsOfTeam({ webhook, team }: TeamEvents) {
  return rangeOf('event', textKey(webhook), terminator, textKey(team), terminator);
}

export const allEvents = rangeOf('event');
