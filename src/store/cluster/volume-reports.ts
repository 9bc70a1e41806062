/**
 * If every node checked every volume, the calls of an idle site would grow with the square of its size. So only a
 * volume's owner checks it regularly, and the others rely on the owner's heartbeat:
 *
 * 1. The heartbeat says that the owner is checking its volumes, and lists those that have failed.
 * 2. Another node checks a volume itself while it has any doubt (maintenance/volume-monitor.ts): the volume is listed,
 *    the owner has missed a ping, or the volume has not answered since it was opened or since a call to it failed.
 * 3. An owner whose checks are stuck says nothing. All nodes then check its volumes.
 *
 * In the same way, the heartbeat says that the owner's volumes have enough free space (replica/nearly-full.ts).
 */
import type { VolumeId } from '../../contracts/storage/ids.ts';
import type { HeartbeatReport } from '../catalog/lease.ts';
import type { RegisteredVolume } from '../replica/volume-registry.ts';
import type { NodeDependencies } from './node-dependencies.ts';

/** Two rounds of checks end at most three seconds apart, even if a disk hangs. */
const stuckAfterMs = 4_000;

export class VolumeReports {
  readonly #deps: NodeDependencies;
  #checkedAtMs = Number.NEGATIVE_INFINITY;
  /** The latest report, as JSON. */
  #sent = '';

  constructor(deps: NodeDependencies) {
    this.#deps = deps;
  }

  /** Call this after each round of checks. */
  noteChecks(): void {
    this.#checkedAtMs = this.#deps.clock.monotonicMs();
    this.send();
  }

  /** Step 1. Sends a heartbeat at once if the report has changed. */
  send(): void {
    const { storage, directory, membership, clock } = this.#deps;
    const own = directory.held.flatMap((id) => storage.registry.get(id) ?? []);
    const report: HeartbeatReport = {
      checksVolumes: clock.monotonicMs() - this.#checkedAtMs < stuckAfterMs,
      failingVolumes: own.flatMap(({ entry, isOffline }): VolumeId | [] => (isOffline ? entry.id : [])),
      hasSpace: own.every(({ isOffline, hasSpace }) => isOffline || hasSpace === true),
      isLowOnSpace: own.some(({ isLowOnSpace }) => isLowOnSpace),
    };
    if (JSON.stringify(report) === this.#sent) return;
    this.#sent = JSON.stringify(report);
    void membership.lease.report(report);
  }

  /** Records what the owner says about a volume. Returns true if the volume should be checked at once. */
  receive(registered: RegisteredVolume): boolean {
    const { membership, connections } = this.#deps;
    const { entry, isOnOtherNode, reported: before } = registered;
    const owner = isOnOtherNode ? membership.ownerOf(entry.id) : undefined;
    const { checksVolumes = false, failingVolumes = [], hasSpace, isLowOnSpace } = owner?.heartbeat ?? {};
    if (isOnOtherNode) Object.assign(registered, { hasSpace, isLowOnSpace });
    if (owner !== undefined && connections.hasMissedPing(owner)) registered.reported = 'failing';
    else if (checksVolumes) registered.reported = failingVolumes.includes(entry.id) ? 'failing' : 'ok';
    else registered.reported = undefined;
    return registered.reported === 'failing' && before !== 'failing';
  }
}
