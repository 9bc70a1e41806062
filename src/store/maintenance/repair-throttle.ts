/** Slows repairs down while clients are served, and to the rate that the operator has set. */
import type { CallOptions } from '../../base/async/abort.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import type { OnUnit } from '../replica/repair-block.ts';
import { type Storage, usersAreServed } from '../startup/storage.ts';

/** Jobs run at full speed, or pause for as long as they have worked while requests are served. */
export const pace = { restWhenBusy: 1, restWhenIdle: 0, maxRestMs: 1_000 };

/** `bytesPerSecond` is the limit for each receiving volume. The result pauses after each block as needed. */
export function repairThrottle(storage: Storage, bytesPerSecond: number | undefined, call: CallOptions): OnUnit {
  const { clock } = storage.repair;
  const paidUntilMs = new Map<VolumeId | undefined, number>();
  return async ({ bytes, volume, tookMs = 0 }) => {
    const nowMs = clock.monotonicMs();
    const costMs = bytesPerSecond === undefined ? 0 : (1000 * bytes) / bytesPerSecond;
    const untilMs = Math.max(paidUntilMs.get(volume) ?? 0, nowMs - tookMs) + costMs;
    paidUntilMs.set(volume, untilMs);
    const forClientsMs = usersAreServed(storage) ? Math.min(pace.maxRestMs, pace.restWhenBusy * tookMs) : 0;
    const restMs = Math.max(forClientsMs, untilMs - nowMs);
    if (restMs >= 1) await clock.sleep(restMs, call);
  };
}
