/**
 * Ensures that only one process uses an HDFS volume. The name of the data directory contains a fencing token, and a new
 * owner renames the directory to the next higher token. Renames are atomic in HDFS, so exactly one process gets each
 * token, and all paths of the previous owner become invalid. The heartbeat only prevents a live owner from being
 * replaced by mistake.
 *
 *   no heartbeat for a lease time -> (rename) -> owned -> (heartbeat ...) -> released
 *                                                   \-> lost: another process has renamed the directory
 */
import { type CallOptions, throwIfAborted } from '../../../base/async/abort.ts';
import { type Clock, deadline } from '../../../base/clock.ts';
import { CopysetError, isCopysetError, throwIfBug } from '../../../base/errors.ts';
import type { RunId } from '../../../contracts/storage/ids.ts';
import { decodeLine, encodeLine } from '../identity.ts';
import { dataPath, type HdfsPlace, ownerName, placeText, tokenOf, uploadsPath } from './place.ts';

export type OwnerOptions = {
  readonly place: HdfsPlace;
  readonly clock: Clock;
  readonly leaseTtlMs: number;
  /** The id of this server run. A previous owner with the same id must have crashed. */
  readonly run?: RunId | undefined;
  /** Called when the previous owner has ended. If it rejects, the volume is not taken. */
  readonly admit?: ((options: CallOptions) => Promise<void>) | undefined;
};

type OwnerRecord = { readonly leaseTtlMs: number; readonly run?: RunId };

const kind = { format: 'copyset-volume-hdfs-owner', version: 1 };
/** If the last heartbeat is older than this by the wall clock, the owner is certainly gone, even with clock skew. */
const maxSkewMs = 15 * 60_000;
const pollsPerLease = 10;
const maxOwnerBytes = 4096;

export class Owner {
  /** The directory with all data. */
  readonly folder: string;
  readonly #options: OwnerOptions;
  readonly #stop = new AbortController();
  #lost: CopysetError | undefined;
  #beating: Promise<void> = Promise.resolve();

  private constructor(options: OwnerOptions, token: number) {
    this.#options = options;
    this.folder = dataPath(options.place, token);
  }

  /**
   * Takes ownership. If the previous owner may still be alive, this waits for one lease period, and rejects with
   * `volume.locked` if that owner sends a heartbeat.
   */
  static async take(options: OwnerOptions, call: CallOptions = {}): Promise<Owner> {
    const { place, leaseTtlMs, run } = options;
    const token = await findToken(place, call);
    await waitUntilReleased(options, dataPath(place, token), call);
    await options.admit?.(call);
    const owner = new Owner(options, token + 1);
    try {
      await place.client.rename(dataPath(place, token), owner.folder, call);
    } catch (error) {
      if (isCopysetError(error, 'not_found', 'already_exists')) throw taken(place);
      throw error;
    }
    const heartbeat = encodeLine(kind, { leaseTtlMs, ...(run !== undefined && { run }) });
    const temporaryDirectory = uploadsPath(place);
    await place.client.write(owner.#heartbeatPath, heartbeat, { ...call, replace: true, temporaryDirectory });
    owner.#beating = owner.#beat();
    return owner;
  }

  /** The `volume.locked` error once another process has taken over, and undefined until then. */
  get lost(): CopysetError | undefined {
    return this.#lost;
  }

  /** Call this when a file of the volume is missing. Throws `volume.locked` if another process took over. */
  async check(call: CallOptions = {}): Promise<void> {
    const { place } = this.#options;
    if ((await place.client.stat(this.folder, call)) === undefined) {
      const tokens = await tokensIn(place, call);
      if (tokens.length > 0) this.#lost ??= taken(place);
    }
    if (this.#lost !== undefined) throw this.#lost;
  }

  /** Releases ownership. This takes no longer than one lease period, even if HDFS hangs. */
  async release(): Promise<void> {
    const { place, clock, leaseTtlMs } = this.#options;
    this.#stop.abort();
    await this.#beating;
    using limit = deadline(clock, leaseTtlMs, `releasing ${placeText(place)}`);
    // If the delete fails, the lease expires by itself.
    await place.client.delete(this.#heartbeatPath, limit).catch(throwIfBug);
  }

  get #heartbeatPath(): string {
    return `${this.folder}/${ownerName}`;
  }

  async #beat(): Promise<void> {
    const { place, clock, leaseTtlMs } = this.#options;
    const { signal } = this.#stop;
    while (this.#lost === undefined && !signal.aborted) {
      try {
        await clock.sleep(leaseTtlMs / 3, { signal });
        await place.client.touch(this.#heartbeatPath, clock.wallMs(), { signal });
      } catch (error) {
        // Other errors are ignored, because the next heartbeat may succeed.
        throwIfBug(error);
        if (isCopysetError(error, 'not_found')) await this.check({ signal }).catch(throwIfBug);
      }
    }
  }
}

async function findToken(place: HdfsPlace, call: CallOptions): Promise<number> {
  const [token, ...others] = await tokensIn(place, call);
  if (token === undefined) throw new CopysetError('volume.gone', `${placeText(place)} has no data directory`);
  if (others.length === 0) return token;
  throw new CopysetError('format.damaged', `${placeText(place)} has several data directories; move away the copies`);
}

async function tokensIn(place: HdfsPlace, call: CallOptions): Promise<number[]> {
  const pages = await Array.fromAsync(place.client.list(place.root, call));
  return pages
    .flat()
    .map(({ name }) => tokenOf(name))
    .filter((token) => token !== undefined);
}

async function waitUntilReleased(
  { place, clock, run }: OwnerOptions,
  folder: string,
  call: CallOptions,
): Promise<void> {
  const path = `${folder}/${ownerName}`;
  const first = await place.client.stat(path, call);
  if (first === undefined) return;
  const { leaseTtlMs, run: ownersRun } = await readOwner(place, path, call);
  if (run !== undefined && run === ownersRun) return;
  const untilMs = clock.monotonicMs() + leaseTtlMs;
  for (let seen: typeof first | undefined = first; seen !== undefined; seen = await place.client.stat(path, call)) {
    throwIfAborted(call.signal);
    if (seen.modifiedAtMs !== first.modifiedAtMs) throw taken(place);
    if (clock.monotonicMs() >= untilMs || clock.wallMs() - seen.modifiedAtMs > maxSkewMs) return;
    await clock.sleep(leaseTtlMs / pollsPerLease, call);
  }
}

/** Reads the owner's heartbeat file. A damaged file counts as an expired lease, so that the volume can be opened. */
async function readOwner({ client }: HdfsPlace, path: string, call: CallOptions): Promise<OwnerRecord> {
  try {
    const pieces = await Array.fromAsync(client.read(path, { from: 0, to: maxOwnerBytes }, call));
    return decodeLine(Buffer.concat(pieces), kind, path) as unknown as OwnerRecord;
  } catch (error) {
    if (isCopysetError(error, 'format.damaged', 'not_found')) return { leaseTtlMs: 0 };
    throw error;
  }
}

function taken(place: HdfsPlace): CopysetError {
  return new CopysetError('volume.locked', `${placeText(place)} is used by another process`);
}
