/**
 * Limits the calls to a volume in a storage engine such as S3 or HDFS, translates their errors, and handles closing.
 */
import { type CallOptions, raceAbort, throwIfAborted } from '../../base/async/abort.ts';
import { InFlight } from '../../base/async/promises.ts';
import { Semaphore } from '../../base/async/semaphore.ts';
import { CopysetError, type ErrorCode, toCopysetError } from '../../base/errors.ts';
import { holdDuring } from '../../base/memory/block-memory.ts';

export type EngineCallsOptions = {
  /** Names the volume in messages. */
  readonly where: string;
  /** Maximum number of running calls; more are rejected with `busy`. */
  readonly maxCalls: number;
  /** Once another process has taken over the volume, `lost` is set, and all calls reject with it. */
  readonly owner: { readonly lost: CopysetError | undefined };
};

export class EngineCalls {
  readonly #options: EngineCallsOptions;
  readonly #permits: Semaphore;
  readonly #inFlight = new InFlight();
  #closing: Promise<void> | undefined;

  constructor(options: EngineCallsOptions) {
    this.#options = options;
    this.#permits = new Semaphore(`calls to ${options.where}`, options.maxCalls, 0);
  }

  /** Runs `work`. If the signal aborts, the call rejects immediately, but the work continues and holds `buffers`. */
  async run<T>({ signal }: CallOptions, work: () => Promise<T>, buffers: readonly Uint8Array[] = []): Promise<T> {
    const { where, owner } = this.#options;
    throwIfAborted(signal);
    if (this.#closing !== undefined) throw new CopysetError('closed', `${where} is closed`);
    if (owner.lost !== undefined) throw owner.lost;
    try {
      const running = holdDuring(buffers, () => this.#permits.use(1, work));
      return await raceAbort(this.#inFlight.track(running), signal);
    } catch (error) {
      throw volumeError(error, where);
    }
  }

  /** Calls `release` once, when all running calls have settled. */
  close({ signal }: CallOptions, release: () => Promise<void>): Promise<void> {
    this.#closing ??= this.#inFlight.settled().then(release);
    return raceAbort(this.#closing, signal);
  }
}

const asCode: Readonly<Partial<Record<ErrorCode, ErrorCode>>> = {
  not_serving: 'volume.gone',
  'access.denied': 'volume.gone',
  not_found: 'volume.gone',
};

/**
 * The error codes that `volumeError` leaves unchanged. A broken connection ends up as `timeout`, because it is unknown
 * whether the endpoint carried out the request.
 */
const unchangedCodes: ReadonlySet<ErrorCode> = new Set([
  'disk.full',
  'busy',
  'timeout',
  'request.aborted',
  'block.missing',
  'block.damaged',
  'volume.gone',
  'volume.locked',
  'volume.foreign',
  'format.damaged',
  'format.unknown_version',
  'not_empty',
  'bug',
]);

/**
 * Translates errors of the S3 and HDFS clients into the errors of volume.ts. A volume that is unreachable or unusable
 * counts as gone, like a missing directory. Temporary errors and errors that the volume itself raised are returned
 * unchanged. `where` names the volume.
 */
export function volumeError(thrown: unknown, where: string): CopysetError {
  const error = toCopysetError(thrown);
  if (unchangedCodes.has(error.code)) return error;
  const code = error.code === 'closed' ? 'timeout' : (asCode[error.code] ?? 'disk.io');
  return new CopysetError(code, `${where}: ${error.message}`, { cause: error, details: error.details });
}
