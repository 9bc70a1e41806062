/** The contract of a fuzz target. README.md says how targets are run. */

export type FuzzTarget = {
  /** Valid inputs, from which the fuzzer starts. */
  readonly seeds: readonly Uint8Array[];
  /** Rejects if the code under test handles the input wrongly. Resolves with the statuses of its responses, if any. */
  check(input: Buffer): Promise<readonly number[]>;
  /** Stops the servers that `check` has started. */
  close?(): Promise<void>;
};

const maxExpandedBytes = 256 * 1024;

/**
 * Replaces each `<<N*TEXT>>` with N copies of TEXT. A fuzzer rarely builds a long run or a deep nesting by itself, but
 * it readily changes a number. Work that grows faster than its input shows only at such sizes.
 */
export function expandRepeats(input: Buffer): Buffer {
  let spareBytes = maxExpandedBytes;
  const repeat = (_: string, count: string, text: string) => {
    const copies = Math.min(Number(count), Math.floor(spareBytes / text.length));
    spareBytes -= copies * text.length;
    return text.repeat(copies);
  };
  return latin1(input.toString('latin1').replace(/<<(\d{1,6})\*(.{1,200}?)>>(?!>)/gs, repeat));
}

/** Returns one byte for each character. */
export function latin1(text: string): Buffer {
  return Buffer.from(text, 'latin1');
}
