/** Follows the snapshots of a site. Pruning must keep exactly what the guide says, and each one must be restorable. */
import { dayMs, hourMs } from '../../../src/base/units.ts';
import type { SnapshotList, SnapshotStatus } from '../../../src/contracts/admin/backup-service.ts';
import { adminCall, command, eventually, readyNode, Unavailable } from '../checks/deferred.ts';
import type { StoredObject } from '../checks/history.ts';
import { insist, objectsOf, sessionAt } from '../checks/reader.ts';
import { timestampedName } from '../clients/own-bucket.ts';
import type { Session } from '../clients/session.ts';
import type { Site } from '../deployment/deployment.ts';
import type { Node } from '../deployment/node.ts';
import { localBucketOf } from '../deployment/plan.ts';
import { runLine } from '../operator/run-line.ts';
import { now } from '../timeline.ts';
import type { World } from '../world.ts';

/** The snapshot has the state of some moment between these two true times. */
export type Snapshot = { readonly id: string; readonly fromMs: number; readonly toMs: number };

export function listBackups(node: Node): Promise<SnapshotList> {
  return adminCall((call) => node.admin.listBackups({}, call));
}

export async function backUp(world: World, node: Node): Promise<Snapshot> {
  const fromMs = now();
  const lines = (await command(world, node, 'backup create --json')).trim().split('\n');
  const last = JSON.parse(lines.at(-1) ?? '');
  return { id: (last.result ?? last).snapshot.id, fromMs, toMs: now() };
}

/** Reads the objects in a restored bucket. The judge later compares the answers with the time of the snapshot. */
export async function checkRestored(session: Session, objects: readonly StoredObject[], snapshot: Snapshot) {
  const { timeline } = session.world;
  const where = `in the restored snapshot ${snapshot.id}`;
  for (const object of objects) {
    const isPresent = await insist(20_000, () => session.exists(object));
    if (isPresent === undefined) throw new Unavailable(`${object.key} is unreadable ${where}: ${session.lastFailure}`);
    if (isPresent && object.write.calledMs > snapshot.toMs)
      timeline.report('data', `${object.bucket}/${object.key} is ${where}, but was written later.`);
    session.record({ object, isPresent, asOfMs: snapshot.fromMs, returnedMs: snapshot.toMs, kind: 'assurance', where });
    timeline.count('check: object after a restore');
  }
}

/** The default retention: all for two days, then the last ones of 14 days and of 8 weeks. Each series has its own. */
function retained(snapshots: readonly SnapshotStatus[], nowMs: number): Set<SnapshotStatus> {
  const groups = Map.groupBy(snapshots, ({ series }) => series);
  return new Set(groups.values().flatMap((group) => retainedInSeries(group, nowMs)));
}

function retainedInSeries(snapshots: readonly SnapshotStatus[], nowMs: number): SnapshotStatus[] {
  const dayOf = ({ atMs }: SnapshotStatus) => Math.floor(atMs / dayMs);
  const mondayOf = (each: SnapshotStatus) => dayOf(each) - ((new Date(each.atMs).getUTCDay() + 6) % 7);
  const lastOfEach = (periodOf: typeof dayOf) => [...new Map(snapshots.map((each) => [periodOf(each), each])).values()];
  return [
    ...snapshots.filter(({ atMs }) => nowMs - atMs < 2 * dayMs),
    ...lastOfEach(dayOf).slice(-14),
    ...lastOfEach(mondayOf).slice(-8),
  ];
}

export class SnapshotWatch {
  readonly #world: World;
  readonly #site: Site;
  readonly #firstSeenMs = new Map<string, number>();
  #listed: readonly SnapshotStatus[] = [];
  #ownSeries: string | undefined;

  constructor(world: World, site: Site) {
    this.#world = world;
    this.#site = site;
  }

  get #hadWrongClock(): boolean {
    return this.#site.nodes.some(({ host }) => host.clockSettings.some(({ aheadMs }) => aheadMs !== 0));
  }

  /** Reports the snapshots that were pruned too early since the last call. The operator must not have removed any. */
  async look(): Promise<void> {
    const { snapshots: listed, ownSeries } = await listBackups(await readyNode(this.#site));
    const gone = this.#listed.filter(({ id }) => !listed.some((each) => each.id === id));
    const all = [...listed, ...gone].sort((left, right) => left.atMs - right.atMs);
    // Wrong dates count as days and weeks of their own, so only the first two days are certain then.
    const isYoung = ({ atMs }: SnapshotStatus) => atMs <= now() && now() - atMs < 2 * dayMs - hourMs;
    const needed = this.#hadWrongClock ? new Set(all.filter(isYoung)) : retained(all, now());
    for (const snapshot of gone) {
      this.#world.timeline.count('check: pruned snapshot');
      const text = `${this.#site.name} has pruned its snapshot of ${new Date(snapshot.atMs).toISOString()} too early.`;
      if (needed.has(snapshot)) this.#world.timeline.report('retention', text);
    }
    for (const { id } of listed) if (!this.#firstSeenMs.has(id)) this.#firstSeenMs.set(id, now());
    this.#listed = listed;
    this.#ownSeries = ownSeries;
  }

  /** A store expires only its own series, and only while no other one has a snapshot from the last day. */
  async untilPruned(): Promise<void> {
    if (this.#hadWrongClock) return;
    await eventually(this.#world, 'scheduled pruning', async () => {
      await this.look();
      const isOwn = ({ series }: SnapshotStatus) => series === this.#ownSeries;
      if (this.#listed.some((each) => !isOwn(each) && now() - each.atMs < dayMs + hourMs)) return undefined;
      const [extra] = new Set(this.#listed.filter(isOwn)).difference(retained(this.#listed, now() - hourMs));
      return extra && `${this.#site.name} keeps its snapshot of ${new Date(extra.atMs).toISOString()}.`;
    });
  }

  /**
   * Restores the site's own bucket from the snapshots that `choose` returns. A time selects the last snapshot before
   * it, but is refused if the store has doubted its date since.
   */
  async restore(by: 'time' | 'id', choose: (all: SnapshotStatus[]) => SnapshotStatus[]): Promise<void> {
    const world = this.#world;
    const node = await readyNode(this.#site);
    const { storeId } = await adminCall((call) => node.admin.status({}, call));
    const bucket = localBucketOf(node.site);
    const objects = objectsOf(world, bucket);
    const firstMs = Math.min(...objects.map(({ write }) => write.returnedMs));
    const { snapshots: listed, ownSeries } = await listBackups(node);
    const kept = retained(listed, now() + hourMs);
    // The dates of a wrong clock say little about the content, but the snapshot must still be whole.
    const fromMsOf = ({ atMs }: SnapshotStatus) => (this.#hadWrongClock ? 0 : atMs);
    const usable = listed.filter(
      (each) => kept.has(each) && each.storeId === storeId && each.unreadable === 0 && each.atMs > firstMs,
    );
    for (const snapshot of choose(usable)) {
      const { id, series } = snapshot;
      const into = timestampedName('restored');
      const time = `${new Date(snapshot.atMs + 1).toISOString()}${series === ownSeries ? '' : ` --series ${series}`}`;
      const at = by === 'id' ? id : time;
      const url = world.deployment.backupUrlOf(node.site);
      const line = `copyset backup restore ${url} s3://${bucket} --at ${at} --into ${into}`;
      const { code, out, err } = await runLine(world, node, line, 90_000);
      // "If the backup is damaged, a restore names the affected objects, restores all others, and exits with code 3."
      const repairedMs = world.history.damagedSnapshots.get(id) ?? 0;
      if (code !== 0 && !(repairedMs > 0 && code === 3 && out.includes('"errorCode":"format.damaged"')))
        throw new Unavailable(`\`${line}\` failed on ${node.name}: ${(out + err).slice(-1_000)}`);
      // The backup after the damage has stored again whatever the store still had.
      const expected = objects.filter(
        ({ key, deletion }) => !(deletion && deletion.calledMs < repairedMs && out.includes(`s3://${bucket}/${key}`)),
      );
      const toMs = this.#firstSeenMs.get(id) ?? now();
      await checkRestored(sessionAt(world, node, into), expected, { id, fromMs: fromMsOf(snapshot), toMs });
      world.timeline.count('check: restore of a retained snapshot');
    }
  }
}
