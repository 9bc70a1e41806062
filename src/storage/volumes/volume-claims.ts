/**
 * Keeps a copy of the catalog from taking the volumes in storage engines. A copy has the same store id, URLs and keys
 * as the original, and a volume's lease protects it only while its site runs. So the evidence is a *claim*:
 *
 * 1. While a process has a volume open, it keeps adding claims to its catalog, and writes each one to the volume.
 * 2. A process takes a volume only if its catalog has the claim that is on the volume. A copy lacks all later claims.
 * 3. Otherwise the volume is *withheld*: nothing is written to it, and the catalog records that for `status`.
 * 4. If the operator confirms that the other site is gone, the claim is added to the catalog.
 *
 * Earlier releases write only marks, and leave the claim as it is. So each claim names the mark that the volume had,
 * and any other mark counts as a later claim.
 *
 * See docs/decisions/old-catalogs.md.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { allDone } from '../../base/async/promises.ts';
import type { Clock } from '../../base/clock.ts';
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import type { VolumeId } from '../../base/ids.ts';
import type { Random } from '../../base/random.ts';
import { hasOwnMark } from '../../catalog/history.ts';
import type { HistoryMark } from '../../catalog/records/history-mark.ts';
import { hasClaim, stopWithholding, withhold } from '../../catalog/volume-claims.ts';
import type { Kv } from '../../kv/kv.ts';
import type { Log } from '../../observe/log.ts';
import {
  claimFileName,
  decodeMark,
  type MarkFile,
  markFileName,
  nameOfMark,
  readIntactMark,
} from '../../volume/mark-file.ts';
import type { Volume } from '../../volume/volume.ts';
import { wrapVolume } from '../../volume/wrap-volume.ts';
import { ClaimWriter } from './claim-writer.ts';

type Parts = { readonly clock: Clock; readonly random: Random; readonly log: Log };
type Catalog = { readonly kv: Kv; readonly hasJournals: boolean };
type Files = { readonly claimFile: MarkFile; readonly markFile: MarkFile };

/** The pause between the claims on an idle volume. With journals, each claim costs a sync on several disks. */
const idlePausesMs = { database: 2_000, journals: 10_000 };

export class VolumeClaims {
  readonly #parts: Parts;
  readonly #writers = new Set<ClaimWriter>();
  #catalog: Catalog | undefined;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /** No volume in a storage engine can be opened before this call. */
  start(catalog: Catalog): void {
    this.#catalog = catalog;
  }

  /** Leaves a last claim on each volume. Call this before the catalog and the volumes are closed. */
  async stop(): Promise<void> {
    this.#catalog = undefined;
    await Promise.all([...this.#writers].map((writer) => writer.finish()));
  }

  /** Steps 2 and 3. Rejects with an error for which `isWithheld` is true if the volume must not be taken. */
  async admit(volume: VolumeId, files: Files, call: CallOptions): Promise<void> {
    if (this.#catalog === undefined) throw new CopysetError('busy', 'the catalog is not open');
    const { kv } = this.#catalog;
    const foreign = await findForeignClaim(kv, files, call);
    if (foreign === undefined) return stopWithholding(kv, volume, call);
    const why = 'was used with another copy of the catalog';
    if (await withhold(kv, volume, foreign, call))
      this.#parts.log.error(`Volume is not opened, because it ${why}. See \`copyset status\`.`, { volume });
    throw new CopysetError('volume.foreign', `volume ${volume} ${why}`, { details: { what: 'claim' } });
  }

  /** Step 1. Resolves after the first claim, with the volume through which all calls must go. */
  async hold(volume: Volume, files: Files): Promise<Volume> {
    // The server has stopped while the volume was opened, and is about to close it.
    if (this.#catalog === undefined) return volume;
    const { kv, hasJournals } = this.#catalog;
    const idlePauseMs = hasJournals ? idlePausesMs.journals : idlePausesMs.database;
    const writer = new ClaimWriter({ ...this.#parts, kv, volume, ...files, idlePauseMs });
    this.#writers.add(writer);
    await writer.started;
    return wrapVolume(volume, {
      markFile: {
        read: (options) => files.markFile.read(options),
        write: async (bytes, options) => {
          await files.markFile.write(bytes, options);
          writer.noteMark(decodeMark(bytes, markFileName));
        },
      },
      put: (block, options) => {
        writer.noteWrite();
        return volume.put(block, options);
      },
      close: async (options) => {
        this.#writers.delete(writer);
        await writer.stop();
        await volume.close(options);
      },
    });
  }
}

export function isWithheld(error: unknown): boolean {
  return isCopysetError(error, 'volume.foreign') && error.details.what === 'claim';
}

/** Returns the evidence that the volume was used with another copy of the catalog, if there is any. */
async function findForeignClaim(kv: Kv, files: Files, call: CallOptions): Promise<HistoryMark | undefined> {
  const [claim, mark] = await allDone([
    readIntactMark(files.claimFile, claimFileName, call),
    readIntactMark(files.markFile, markFileName, call),
  ]);
  if (mark !== undefined && nameOfMark(mark) !== claim?.afterMark) {
    // An operator who has confirmed this mark has also confirmed the claim, which is older.
    if (await hasClaim(kv, mark, call)) return undefined;
    if (!(await hasOwnMark(kv, mark, call))) return mark;
  }
  return claim === undefined || (await hasClaim(kv, claim, call)) ? undefined : claim;
}
