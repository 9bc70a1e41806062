/** What operators do besides the nodes' own background jobs: they collect garbage, scrub, and change the layout. */
import { present } from '../../../../src/base/assert.ts';
import { throwIfBug } from '../../../../src/base/errors.ts';
import type { JobWork } from '../../../../src/base/jobs/jobs.ts';
import { pick } from '../../../../src/base/random.ts';
import type { VolumeId } from '../../../../src/contracts/storage/ids.ts';
import { allVolumes, volumeCodec, volumeKey } from '../../../../src/store/catalog/records/volume-entry.ts';
import { collectRecords, readRecord } from '../../../../src/store/catalog/stored.ts';
import { scrub } from '../../../../src/store/maintenance/scrubber.ts';
import { asLost } from '../../../../src/store/maintenance/volume-monitor.ts';
import { sliceOf } from '../../../../src/store/object/collect/slices.ts';
import { changeVolumes, setVolumeState, type VolumeChange } from '../../../../src/store/replica/change-volumes.ts';
import type { Storage } from '../../../../src/store/startup/storage.ts';
import type { Machine, Request } from '../site/machine.ts';
import type { SimulatedSite } from '../site/site.ts';
import { succeeds } from './settings.ts';

const atOnce = { restWhenBusy: 0, restWhenIdle: 0, maxRestMs: 0 };
const patienceMs = 5_000;

export class Operator {
  readonly #site: SimulatedSite;
  /** The only volume that is ever drained, so that enough others remain. */
  #spare: VolumeId | undefined;

  constructor(site: SimulatedSite) {
    this.#site = site;
  }

  /**
   * Runs one pass after the other, each on any node. Two nodes therefore often collect at the same time. In a site with
   * slices, the passes have ranges of different sizes, as they do after the slices were divided.
   */
  async keepCollecting(isOver: () => boolean): Promise<void> {
    const { clock, tally, random, slices } = this.#site.world;
    const anySlice = () => {
      const count = 2 ** random.integer(Math.log2(slices) + 1);
      return sliceOf(random.integer(count), count);
    };
    const collect: (storage: Storage) => JobWork =
      ({ collector }) =>
      async ({ signal }) =>
        tally.collected(await collector.collect({ signal, slice: anySlice(), isSpaceNeeded: () => true }));
    while (!isOver()) {
      await this.#runJob(this.#site.anyMachine(), 'collect', collect, 1_000);
      await clock.sleep(this.#site.world.duration(50, 1_000));
    }
  }

  /** Like `copyset scrub`. Resolves when the scrub has ended, or after a few seconds. */
  async scrub(machine: Machine): Promise<void> {
    const work =
      (storage: Storage): JobWork =>
      async (job) =>
        void (await scrub(storage, atOnce, job));
    if (await this.#runJob(machine, 'scrub', work, patienceMs)) this.#site.world.tally.operated('scrub');
  }

  /** Drains the spare volume, or adds it again if it was drained. */
  async changeLayout(): Promise<void> {
    const { world, catalog } = this.#site;
    const volumes = await collectRecords(catalog.kv, volumeCodec, allVolumes);
    this.#spare ??= pick(world.random, volumes).id;
    const id = this.#spare;
    const { record } = present(await readRecord(catalog.kv, volumeCodec, volumeKey(id)), 'the spare volume');
    if (record.state === 'lost') return;
    const to = {
      state: record.state === 'active' ? 'draining' : 'active',
      reason: 'requested by an operator',
    } as const;
    world.note(`volume ${id} is to be ${to.state}`);
    const change: Request<unknown> = ({ storage }, call) => setVolumeState(storage.repair.kv, id, to, call);
    if (await succeeds(this.#site.request(change, patienceMs))) world.tally.operated(`volume made ${to.state}`);
  }

  /** Marks the disks of a machine as lost, as the coordinator does after a long absence. */
  async giveUp({ name }: Machine): Promise<void> {
    const lose: VolumeChange = (volumes) =>
      volumes.filter(({ path, state }) => path.startsWith(`/${name}/`) && state !== 'lost').map(asLost);
    const change: Request<unknown> = ({ storage }, call) => changeVolumes(storage.repair.kv, lose, call);
    if (await succeeds(this.#site.request(change, patienceMs))) this.#site.world.tally.operated('node given up');
  }

  /** Ends a drain that has left a hole, because extra fragments are kept for as long as there is one. */
  async fillHoles(): Promise<void> {
    if (this.#site.ledger.hasHoles) await this.changeLayout();
  }

  /** Resolves when all partitions have arrived, or after a few seconds. */
  async waitForMoves(): Promise<void> {
    const { world, ledger } = this.#site;
    for (const endMs = world.nowMs + patienceMs; ledger.isMoving && world.nowMs < endMs;) await world.clock.sleep(100);
  }

  /** The job goes on if the operator stops waiting for it. It may fail with any error but a bug. */
  #runJob(machine: Machine, kind: 'collect' | 'scrub', workOn: (storage: Storage) => JobWork, waitMs: number) {
    const run: Request<boolean> = ({ jobs, storage }) => {
      const finished = jobs.finished(jobs.start({ kind, unit: 'blocks' }, workOn(storage)));
      this.#site.world.watch(finished.catch(throwIfBug));
      return finished.then(() => true);
    };
    return machine.request(run, waitMs).catch(() => false);
  }
}
