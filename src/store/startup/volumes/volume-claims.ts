/**
 * Keeps a copy of the catalog from taking the site's volumes. A copy has the same store id, paths, URLs and keys as
 * the original, and a volume's lease or lock protects it only while its site runs. So the evidence is a *claim*:
 *
 * 1. While a process has a volume open, it keeps adding claims to its catalog, and writes each one to the volume.
 * 2. A process takes a volume only if its catalog has the claim that is on the volume. A copy lacks all later claims.
 * 3. Otherwise the volume is *withheld*: nothing is written to it, and the catalog records that for `status`.
 * 4. If the operator confirms that the other site is gone, the claim is added to the catalog.
 *
 * A mark can be newer than the claim: after a crash, or if a single server has used a disk. So each claim names the
 * mark that the volume had, and any other mark counts as a later claim.
 *
 * Any directory may be on a shared file system, but most are one machine's disks. So a directory gets a claim only when
 * it is opened and when the node stops, and marks cover the time in between. Both name the node that wrote them. The
 * node that used the directory last skips step 2.
 *
 * See docs/design/catalog-damage.md.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { allDone } from '../../../base/async/promises.ts';
import type { Clock } from '../../../base/clock.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import type { JobRunner } from '../../../base/jobs/runner.ts';
import type { Log } from '../../../base/observe/log.ts';
import type { Random } from '../../../base/random.ts';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import { hasOwnMark } from '../../catalog/history.ts';
import type { HistoryMark } from '../../catalog/records/history-mark.ts';
import { hasClaim, stopWithholding, withhold } from '../../catalog/volume-claims.ts';
import type { Kv } from '../../kv/kv.ts';
import {
  claimFileName,
  decodeMark,
  encodeMark,
  type MarkFile,
  markFileName,
  nameOfMark,
  readIntactMark,
} from '../../volume/mark-file.ts';
import type { Volume } from '../../volume/volume.ts';
import { wrapVolume } from '../../volume/wrap-volume.ts';
import { ClaimWriter } from './claim-writer.ts';

/** `holder` identifies this data directory on this machine; see base/os/lock-holder.ts. */
type Dependencies = {
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  readonly runner: JobRunner;
  readonly holder: string;
};
type Catalog = { readonly kv: Kv; readonly hasJournals: boolean };
type Files = { readonly claimFile: MarkFile; readonly markFile: MarkFile };

/** The pause between the claims on an idle volume. With journals, each claim costs a sync on several disks. */
const idlePausesMs = { database: 2_000, journals: 10_000 };
/** How long a stop waits for the last claim. A slow engine needs the time for two answers. */
const lastClaimsMs = { engine: 8_000, directory: 2_000 };

export class VolumeClaims {
  readonly #deps: Dependencies;
  readonly #writers = new Set<ClaimWriter>();
  #catalog: Catalog | undefined;

  constructor(deps: Dependencies) {
    this.#deps = deps;
  }

  /** No volume that needs a claim can be opened before this call. */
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
    const foreign = await findForeignClaim(kv, files, this.#deps.holder, call);
    if (foreign === undefined) return stopWithholding(kv, volume, call);
    const why = 'was used with another copy of the catalog';
    if (await withhold(kv, volume, foreign, call))
      this.#deps.log.error(`Volume is not opened, because it ${why}. See \`copyset status\`.`, { volume });
    throw new CopysetError('volume.foreign', `volume ${volume} ${why}`, { details: { what: 'claim' } });
  }

  /** Step 1. Resolves after the first claim, with the volume through which all calls must go. */
  async hold(volume: Volume, files: Files, { isInEngine = true } = {}): Promise<Volume> {
    // The server has stopped while the volume was opened, and is about to close it.
    if (this.#catalog === undefined) return volume;
    const { kv, hasJournals } = this.#catalog;
    const { holder, ...deps } = this.#deps;
    const pace = isInEngine
      ? { idlePauseMs: hasJournals ? idlePausesMs.journals : idlePausesMs.database, lastClaimMs: lastClaimsMs.engine }
      : { idlePauseMs: Number.POSITIVE_INFINITY, lastClaimMs: lastClaimsMs.directory, holder };
    const writer = new ClaimWriter({ ...deps, kv, volume, ...files, ...pace });
    this.#writers.add(writer);
    await writer.started;
    return wrapVolume(volume, {
      markFile: {
        read: (options) => files.markFile.read(options),
        write: async (bytes, options) => {
          const mark = decodeMark(bytes, markFileName);
          await files.markFile.write(isInEngine ? bytes : encodeMark({ ...mark, holder }), options);
          writer.noteMark(mark);
        },
      },
      put: (block, options) => {
        if (isInEngine) writer.noteWrite();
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
async function findForeignClaim(
  kv: Kv,
  files: Files,
  holder: string,
  call: CallOptions,
): Promise<HistoryMark | undefined> {
  const [claim, mark] = await allDone([
    readIntactMark(files.claimFile, claimFileName, call),
    readIntactMark(files.markFile, markFileName, call),
  ]);
  const isOwnClaim = claim?.holder === holder;
  // The claim of this node may be stale, because a single server on another machine replaces only the mark.
  const isOwnMark = isOwnClaim && mark?.holder === holder;
  if (mark !== undefined && !isOwnMark && nameOfMark(mark) !== claim?.afterMark) {
    // An operator who has confirmed this mark has also confirmed the claim, which is older.
    if (await hasClaim(kv, mark, call)) return undefined;
    if (!(await hasOwnMark(kv, mark, call))) return mark;
  }
  return claim === undefined || isOwnClaim || (await hasClaim(kv, claim, call)) ? undefined : claim;
}
