/** Makes a volume fail its checks while its storage engine answers, but stores no blocks. */
import type { Clock } from '../../base/clock.ts';
import { type CopysetError, isCopysetError } from '../../base/errors.ts';
import { runAbortable } from '../disk/calls.ts';
import { Progress } from '../disk/progress.ts';
import { cannotWrite } from './failures.ts';
import type { SealedBlock } from './stored-form.ts';
import type { PutOptions, Volume } from './volume.ts';
import { wrapVolume } from './wrap-volume.ts';

/** Only whole puts can be seen to end, so an engine gets nearly all the time for which a client's write waits. */
const hungAfterSeconds = 25;
const retryPauseMs = 2_000;

/** The checks repeat a failed put until any put succeeds. Garbage collection deletes that block if nothing uses it. */
export function watchEngineOf(volume: Volume, clock: Clock): Volume {
  const puts = new Progress({ clock }, hungAfterSeconds);
  let refused: SealedBlock | undefined;
  let failure: CopysetError | undefined;
  let retryAtMs = 0;
  const forgetRefusal = () => {
    refused = undefined;
    failure = undefined;
  };
  const put = async (block: SealedBlock, options?: PutOptions) => {
    try {
      const result = await volume.put(block, { ...options, signal: undefined });
      if (result === 'stored' || block === refused) forgetRefusal();
      return result;
    } catch (error) {
      if (isCopysetError(error, 'disk.full')) forgetRefusal();
      if (!isCopysetError(error, 'disk.io', 'timeout', 'volume.gone')) throw error;
      if (puts.isHung || block === refused) failure = error;
      refused ??= copyOf(block);
      throw error;
    }
  };
  return wrapVolume(volume, {
    put: (block, options) => runAbortable(() => puts.track(put(block, options)), options),
    check: async (options) => {
      await volume.check(options);
      if (refused !== undefined && clock.monotonicMs() >= retryAtMs) {
        retryAtMs = Number.POSITIVE_INFINITY;
        void Promise.allSettled([puts.track(put(refused))]).then(() => {
          retryAtMs = clock.monotonicMs() + retryPauseMs;
        });
      }
      if (puts.isHung || failure !== undefined) throw cannotWrite(failure);
    },
    close: (options) => {
      puts.close();
      return volume.close(options);
    },
  });
}

/** The caller uses the memory of a block again when its put has ended. */
function copyOf(block: SealedBlock): SealedBlock {
  return {
    ...block,
    header: new Uint8Array(block.header),
    table: new Uint8Array(block.table),
    payload: block.payload.map((piece) => new Uint8Array(piece)),
  };
}
