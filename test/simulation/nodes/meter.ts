/** Counts what each node asks of the other nodes and of the catalog. */

/** A call to another node, a read of the catalog, or a commit. */
export type Channel = 'node' | 'read' | 'commit';

export type Count = {
  calls: number;
  /** The entries of the catalog that were read or put. */
  entries: number;
  /** The bytes of requests and responses between nodes, or of those entries. Framing is not included. */
  bytes: number;
  /** The commits whose expectations did not hold. */
  conflicts: number;
};

/** `kind` is that of the network's messages, such as `volume.put` or `commit object`. */
export type Row = Count & { readonly caller: string; readonly channel: Channel; readonly kind: string };

export class Meter {
  #byCaller = new Map<string, Map<string, Row>>();

  /** Counts one call, and returns the count to which its entries and bytes must be added. */
  count(caller: string, channel: Channel, kind: string): Count {
    const byKind = this.#byCaller.getOrInsertComputed(caller, () => new Map());
    const row = byKind.getOrInsertComputed(kind, () => ({ caller, channel, kind, ...sumOf([]) }));
    row.calls += 1;
    return row;
  }

  /** Returns what was counted since the last call of this method. */
  take(): Row[] {
    const rows = [...this.#byCaller.values()].flatMap((byKind) => [...byKind.values()].map((row) => ({ ...row })));
    this.#byCaller = new Map();
    return rows;
  }
}

export function sumOf(counts: readonly Count[]): Count {
  const sum = (field: keyof Count) => counts.reduce((total, count) => total + count[field], 0);
  return { calls: sum('calls'), entries: sum('entries'), bytes: sum('bytes'), conflicts: sum('conflicts') };
}
