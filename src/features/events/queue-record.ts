/** What is known about the queue of a webhook: how many events wait, why they do, and which were dropped. */
import {
  defineRecord,
  keyOf,
  optional,
  type RecordOf,
  rangeOf,
  required,
  textField,
  textKey,
  uintField,
} from '../../store/catalog/codec.ts';

const queueFields = {
  webhook: required(1, textField),
  /** The number of waiting events when they were last counted. */
  waiting: required(2, uintField),
  /** Why the last attempt to deliver an event has failed. */
  error: optional(3, textField),
  /** The number of events that were ever dropped, and when that last happened. */
  dropped: optional(4, uintField),
  droppedAtMs: optional(5, uintField),
  /** The times of the first and the last event that were dropped in the latest outage. */
  gapFromMs: optional(6, uintField),
  gapToMs: optional(7, uintField),
};

export type EventQueueRecord = RecordOf<typeof queueFields>;
export const eventQueueCodec = defineRecord('event queue', 1, queueFields);

export function eventQueueKey(webhook: string): Uint8Array {
  return keyOf('eventQueue', textKey(webhook));
}

export const allEventQueues = rangeOf('eventQueue');
