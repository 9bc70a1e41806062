/**
 * Every volume has one small file beside its identity that says how far the catalog had come when the volume was last
 * used. It is the evidence that reveals an old catalog; see docs/decisions/old-catalogs.md.
 */
import type { CallOptions } from '../base/async/abort.ts';

export const markFileName = 'catalog-mark.json';

export type MarkFile = {
  /** Returns undefined if the file does not exist. */
  read(options: CallOptions): Promise<Uint8Array | undefined>;
  /** Replaces the file atomically and durably. It does not check that the volume is still there. */
  write(bytes: Uint8Array, options: CallOptions): Promise<void>;
};
