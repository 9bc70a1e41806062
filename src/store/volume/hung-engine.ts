/** Makes a volume fail its checks while its storage engine answers, but stores no blocks. */

import type { Clock } from '../../base/clock.ts';
import { isCopysetError } from '../../base/errors.ts';
import { holdDuring } from '../../base/memory/block-memory.ts';
import { runAbortable } from '../disk/calls.ts';
import { Progress } from '../disk/progress.ts';
import { cannotWrite } from './failures.ts';
import { RefusedPuts } from './refused-puts.ts';
import type { Volume } from './volume.ts';
import { wrapVolume } from './wrap-volume.ts';

/** Only whole puts can be seen to end, so an engine gets nearly all the time for which a client's write waits. */
const hungAfterSeconds = 25;

export function watchEngineOf(volume: Volume, clock: Clock): Volume {
  const puts = new Progress({ clock }, hungAfterSeconds);
  const isRefusal = (error: unknown) => isCopysetError(error, 'disk.io', 'timeout', 'volume.gone');
  const refusals = new RefusedPuts(volume, { clock, isRefusal, isConclusive: () => puts.isHung });
  return wrapVolume(volume, {
    put: (block, options) => {
      const put = () => refusals.put(block, { ...options, signal: undefined });
      return runAbortable(() => puts.track(holdDuring(block.payload, put)), options);
    },
    check: async (options) => {
      await volume.check(options);
      const retry = refusals.retryIfDue();
      if (retry !== undefined) void puts.track(retry);
      if (puts.isHung || refusals.failure !== undefined) throw cannotWrite(refusals.failure);
    },
    close: (options) => {
      puts.close();
      return volume.close(options);
    },
  });
}
