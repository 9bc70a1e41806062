/** Serves the volumes that are open on this node to the other nodes, which use them through node-volume.ts. */
import { type CallOptions, raceAbort } from '../../../base/async/abort.ts';
import { type Clock, deadline, systemClock } from '../../../base/clock.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import { give } from '../../../base/memory/block-memory.ts';
import { partitionCount } from '../../../contracts/storage/block-name.ts';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import type { RpcContext, RpcHandler, RpcHandlers } from '../../rpc/rpc.ts';
import { hasCopies, maxCopiesPerCall } from '../has-copies.ts';
import { decodeHeader, findChunkDamage, sealStored } from '../stored-form.ts';
import type { Volume } from '../volume.ts';
import {
  checkOperation,
  damageOperation,
  decodeRead,
  deleteOperation,
  encodeStat,
  hasOperation,
  listOperation,
  locateOperation,
  maxListedPerCall,
  parseAddress,
  putOperation,
  putResults,
  type ReadRequest,
  readOperation,
  replaceOperation,
  statOperation,
  tokenOperation,
  usageOperation,
} from './operations.ts';

export type VolumeHandlerOptions = { readonly clock?: Clock };

/** Runs `work` with the volume that a request names. */
type WithVolume = <T>(request: { readonly volume: VolumeId }, work: (volume: Volume) => Promise<T>) => Promise<T>;

/** `find` returns a volume only if this node has it open. It must never return a volume of another node. */
export function volumeHandlers(
  find: (id: VolumeId) => Volume | undefined,
  { clock = systemClock }: VolumeHandlerOptions = {},
): RpcHandlers {
  const checks = new SharedChecks(clock);
  const withVolume: WithVolume = async (request, work) => {
    const id = request?.volume;
    if (typeof id !== 'string') throw invalid('no volume');
    const volume = find(id);
    if (volume === undefined) throw notOpen(id);
    try {
      return await work(volume);
    } catch (error) {
      throw isCopysetError(error, 'closed') ? notOpen(id) : error;
    }
  };
  return {
    [putOperation]: putHandler(withVolume, false),
    [replaceOperation]: putHandler(withVolume, true),
    [readOperation]: async (bytes, context) => {
      const request = decodeRead(bytes);
      const data = await withVolume(request, (volume) => read(volume, request, context));
      context.afterResponse?.(() => give(data));
      return [data];
    },
    ...locateOperation.handle((request, { signal }) =>
      withVolume(request, async (volume) => volume.locate?.(parseAddress(request.address), request.range, { signal })),
    ),
    ...lookUpHandlers(withVolume),
    ...damageOperation.handle((request) =>
      withVolume(request, async (volume) => {
        volume.reportDamage?.(parseAddress(request.address), { isWrong: request.isWrong === true, isFromPeer: true });
        return undefined;
      }),
    ),
    ...tokenOperation.handle((request, { signal }) => withVolume(request, (volume) => volume.deleteToken({ signal }))),
    ...deleteOperation.handle((request, { signal }) =>
      withVolume(request, (volume) => {
        const { address, token } = request;
        if (!Number.isSafeInteger(token?.puts)) throw invalid('an invalid token');
        return volume.delete(parseAddress(address), { signal, token });
      }),
    ),
    ...listOperation.handle((request, { signal }) =>
      withVolume(request, async (volume) => {
        const { after, partition, limit } = request;
        if (!isBelow(limit, maxListedPerCall + 1) || !isBelow(partition ?? 0, partitionCount))
          throw invalid('an invalid query');
        const query = {
          limit,
          ...(after && { after: parseAddress(after) }),
          ...(typeof partition === 'number' && { partition }),
        };
        return (await volume.list(query, { signal })).map(encodeStat);
      }),
    ),
    ...usageOperation.handle((request, { signal }) => withVolume(request, (volume) => volume.usage({ signal }))),
    ...checkOperation.handle((request, { signal }) =>
      withVolume(request, async (volume) => {
        await checks.check(volume, { signal });
        return { blocks: volume.blocks };
      }),
    ),
  };
}

function lookUpHandlers(withVolume: WithVolume): RpcHandlers {
  return {
    ...statOperation.handle((request, { signal }) =>
      withVolume(request, async (volume) => {
        const stat = await volume.stat(parseAddress(request.address), { signal, keep: request.keep });
        return stat && encodeStat(stat);
      }),
    ),
    ...hasOperation.handle((request, { signal }) =>
      withVolume(request, (volume) => {
        const { addresses } = request;
        if (!Array.isArray(addresses) || addresses.length > maxCopiesPerCall)
          throw invalid('an invalid list of blocks');
        return hasCopies(volume, addresses.map(parseAddress), { signal });
      }),
    ),
  };
}

/** The put is never aborted, because an aborted put would go on using the block after its reservation has ended. */
function putHandler(withVolume: WithVolume, replace: boolean): RpcHandler {
  return async (stored) => {
    const header = decodeHeader(stored);
    const damage = header === undefined ? 'its header is damaged' : findChunkDamage(stored, header);
    if (header === undefined || damage !== undefined) {
      throw new CopysetError('request.digest_mismatch', `a block was damaged on its way to another node: ${damage}`);
    }
    const block = sealStored(stored, header);
    const result = await withVolume({ volume: header.volumeId }, (volume) => volume.put(block, { replace }));
    return [Uint8Array.of(putResults.indexOf(result))];
  };
}

async function read(volume: Volume, { address, range }: ReadRequest, context: RpcContext): Promise<Uint8Array> {
  const { signal, reserve } = context;
  if (reserve !== undefined) {
    const stat = range === undefined ? await volume.stat(address, { signal }) : undefined;
    await reserve(range === undefined ? (stat?.storedBytes ?? 0) : range.to - range.from);
  }
  // A read from a disk cannot be stopped, so its memory must stay reserved until the disk has answered.
  return volume.read(address, range, volume.isInEngine === true ? { signal } : {});
}

const shareCheckMs = 500;
/** Without a time limit, the checks of a hung disk would fill its queue. */
const checkTimeoutMs = 30_000;

/** Many nodes may check a volume at once. Callers therefore share the result of a check that began recently. */
class SharedChecks {
  readonly #clock: Clock;
  readonly #latest = new WeakMap<Volume, { readonly startedMs: number; readonly result: Promise<void> }>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  check(volume: Volume, { signal }: CallOptions): Promise<void> {
    const nowMs = this.#clock.monotonicMs();
    let latest = this.#latest.get(volume);
    if (latest === undefined || nowMs - latest.startedMs >= shareCheckMs) {
      latest = { startedMs: nowMs, result: this.#checkNow(volume) };
      this.#latest.set(volume, latest);
    }
    return raceAbort(latest.result, signal);
  }

  async #checkNow(volume: Volume): Promise<void> {
    using limit = deadline(this.#clock, checkTimeoutMs, `the check of volume ${volume.id}`);
    await volume.check({ signal: limit.signal });
  }
}

function isBelow(number: number, end: number): boolean {
  return Number.isInteger(number) && 0 <= number && number < end;
}

function invalid(what: string): CopysetError {
  return new CopysetError('request.invalid', `a call of another node has ${what}`);
}

function notOpen(id: VolumeId): CopysetError {
  return new CopysetError('volume.gone', `volume ${id} is not open on the node that was asked`);
}
