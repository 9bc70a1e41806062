/**
 * Every volume has one small file beside its identity that says how far the catalog had come when the volume was last
 * used. It is the evidence that reveals an old catalog. A volume that other machines may reach has a second file of
 * the same form, its claim, which keeps copies of the catalog away. See docs/design/catalog-damage.md.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { isCopysetError } from '../../base/errors.ts';
import { decodeLine, encodeLine } from './identity.ts';

export const markFileName = 'catalog-mark.json';
export const claimFileName = 'catalog-claim.json';

export type MarkFile = {
  /** Returns undefined if the file does not exist. */
  read(options: CallOptions): Promise<Uint8Array | undefined>;
  /** Replaces the file atomically and durably. It does not check that the volume is still there. */
  write(bytes: Uint8Array, options: CallOptions): Promise<void>;
};

type Mark = { readonly writer: string; readonly count: number; readonly atMs: number };

const lineKind = { format: 'copyset-catalog-mark', version: 1 };

type Claim = Mark & {
  /** The `nameOfMark` of the mark that the volume had when the claim was made. */
  readonly afterMark?: string | undefined;
  /** On a volume in a directory: identifies the data directory of the node that wrote the claim or the mark. */
  readonly holder?: string | undefined;
};

export function nameOfMark({ writer, count }: Mark): string {
  return `${writer}/${count}`;
}

export function encodeMark({ writer, count, atMs, afterMark, holder }: Claim): Uint8Array {
  return encodeLine(lineKind, {
    writer,
    count,
    atMs,
    ...(afterMark !== undefined && { afterMark }),
    ...(holder && { holder }),
  });
}

/** Throws `format.damaged` or `format.unknown_version`, with the name of the file in the message. */
export function decodeMark(bytes: Uint8Array, fileName: string): Claim {
  const { writer, count, atMs, afterMark, holder } = decodeLine(bytes, lineKind, fileName);
  const mark = { writer: String(writer), count: Number(count), atMs: Number(atMs) };
  return {
    ...mark,
    ...(typeof afterMark === 'string' && { afterMark }),
    ...(typeof holder === 'string' && { holder }),
  };
}

/** Returns undefined if the file is missing or damaged. */
export async function readIntactMark(file: MarkFile, fileName: string, call: CallOptions): Promise<Claim | undefined> {
  const bytes = await file.read(call);
  try {
    return bytes && decodeMark(bytes, fileName);
  } catch (error) {
    if (!isCopysetError(error, 'format.damaged')) throw error;
    return undefined;
  }
}
