/**
 * Decides when a volume counts as lost, without I/O.
 *
 *   ok -> gone (path or identity missing) --goneGraceMs--> lost
 *   ok -> silent (no response) --silentGraceMs--> lost
 *   any -> retired (a sync failed), immediately
 *
 * A volume that responds again within the grace period returns to ok, and none of its blocks are moved. A volume that
 * alternates between gone and silent is lost after the longer of the two grace periods.
 */
export type HealthRule = { readonly goneGraceMs: number; readonly silentGraceMs: number };

export type CheckResult = 'ok' | 'gone' | 'silent' | 'retired';

export type VolumeHealth = {
  readonly state: CheckResult | 'lost';
  /** When the volume entered this state. */
  readonly sinceMs: number;
  /** When the current series of failed checks began. Undefined while the volume is ok. */
  readonly unwellSinceMs?: number;
};

/** Returns the health of a volume after a check. All times come from the monotonic clock. */
export function onVolumeCheck(
  rule: HealthRule,
  before: VolumeHealth,
  { result, atMs }: { readonly result: CheckResult; readonly atMs: number },
): VolumeHealth {
  if (before.state === 'lost' || before.state === 'retired') return before;
  const sinceMs = result === before.state ? before.sinceMs : atMs;
  if (result === 'ok' || result === 'retired') return { state: result, sinceMs };
  const { unwellSinceMs = atMs } = before;
  const graceMs = { gone: rule.goneGraceMs, silent: rule.silentGraceMs };
  const isLost = atMs - sinceMs >= graceMs[result] || atMs - unwellSinceMs >= Math.max(graceMs.gone, graceMs.silent);
  return isLost ? { state: 'lost', sinceMs: atMs, unwellSinceMs } : { state: result, sinceMs, unwellSinceMs };
}
