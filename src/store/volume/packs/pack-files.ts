/**
 * What a storage engine must provide to store packs (packs.ts): a folder of files that are written once.
 *
 * - `write` is atomic: `list` and `read` find a file only when it is complete and durable. A write that failed may
 *   still take effect later. A name is never reused. Once `write` has settled, no more of its body is sent.
 * - Fencing: when another process has become the owner, `write` fails, and nothing that the previous owner still writes
 *   or removes changes what the new owner sees.
 * - Errors: `not_found` (from `read`), `disk.full`, `disk.io` (the engine has no readable copy), `volume.locked`, and
 *   the errors that `volumeError` translates.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import type { BlockMemory } from '../../../base/memory/block-memory.ts';
import type { StoredRange } from '../stored-form.ts';

export type PackFile = { readonly name: string; readonly bytes: number };

/** The content of a pack. `open` is called for each attempt to write it, and must yield the same data every time. */
export type PackBody = { readonly bytes: number; readonly open: () => AsyncIterable<Uint8Array> };

export type PackFiles = {
  /** Lists the packs. Call this exactly once, before any other method. */
  list(options?: CallOptions): Promise<readonly PackFile[]>;
  /**
   * Writes a file. `isDelete` marks a file with only tombstones, which should be written even if the volume is full.
   */
  write(name: string, body: PackBody, options?: CallOptions & { readonly isDelete?: boolean }): Promise<void>;
  /** Returns exactly the requested bytes. Rejects with `disk.io` if the file is too short. */
  read(
    name: string,
    range: StoredRange,
    options?: CallOptions & { readonly memory?: BlockMemory | undefined },
  ): Promise<Uint8Array>;
  /** The path of a file in the storage engine, for other nodes that read it directly (direct-reader.ts). */
  pathOf(name: string): string;
  /** Deletes a file. A missing file is not an error. */
  remove(name: string, options?: CallOptions): Promise<void>;
};
