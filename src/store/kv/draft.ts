/**
 * The in-memory state against which a batch is evaluated. The maps are immutable, so the state before the batch is not
 * affected.
 */
import { asBuffer } from '../../base/bytes.ts';
import type { MutableState } from './evaluate.ts';
import type { Entry, Put, Revision } from './kv.ts';
import { ascend, type Bounds, find, insert, type OrderedMap, remove } from './ordered-map.ts';

export class Draft implements MutableState {
  entries: OrderedMap<Entry>;

  constructor(entries: OrderedMap<Entry>) {
    this.entries = entries;
  }

  value(key: Uint8Array): Uint8Array | undefined {
    return find(this.entries, mapKey(key))?.value;
  }

  hasAny(from: Uint8Array, to: Uint8Array): boolean {
    return ascend(this.entries, boundsOf(from, to)).next().done !== true;
  }

  put({ key, value }: Put, revision: Revision): void {
    this.entries = insert(this.entries, mapKey(key), {
      key: new Uint8Array(key),
      value: new Uint8Array(value),
      revision,
    });
  }

  delete(key: Uint8Array): boolean {
    const before = this.entries;
    if (find(before, mapKey(key)) === undefined) return false;
    this.entries = remove(before, mapKey(key));
    return true;
  }
}

export function boundsOf(from: Uint8Array, to: Uint8Array | undefined): Bounds {
  return { from: mapKey(from), to: to === undefined ? undefined : mapKey(to) };
}

/** Converts bytes to a latin1 string, which sorts in the same order as the bytes. */
export function mapKey(bytes: Uint8Array): string {
  return asBuffer(bytes).toString('latin1');
}
