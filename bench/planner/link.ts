/** Compares the time until the other site has a write with the plan. */
import { KiB, MiB } from '../../src/base/units.ts';
import { median } from '../../test/support/statistics.ts';
import { addReplicated, timeDelivery } from '../sites/pair-workloads.ts';
import { startCopysetPair } from '../sites/site-pair.ts';
import type { Batch } from '../sites/uploads.ts';
import { type Comparison, predict } from './comparison.ts';

export type Link = {
  /** The servers in each site. */
  readonly servers: number;
  readonly mbits: number;
  readonly roundTripMs: number;
  /** The files of 64 MiB in a checkpoint. */
  readonly files: number;
};

const bucket = 'replicated';
const smallWrite: Batch = { objects: 1, bytes: 4 * KiB, clients: 1 };

export async function compareLag({ servers, mbits, roundTripMs, files }: Link): Promise<Comparison[]> {
  await using cleanUp = new AsyncDisposableStack();
  const pair = await startCopysetPair({ count: servers, mbits, roundTripMs }, cleanUp);
  await addReplicated(pair, bucket);
  const compare = async (what: string, batch: Batch, repeats: number): Promise<Comparison> => {
    const times: number[] = [];
    // The time includes the upload, because replication begins during it.
    while (times.length < repeats) times.push((await timeDelivery(pair, bucket, batch)).totalMs / 1000);
    const { links } = predict({
      sites: 2,
      servers,
      copies: servers,
      'disks-per-server': 1,
      data: '1GB',
      link: `${mbits}Mbit/s`,
      'round-trip': `${roundTripMs}ms`,
      checkpoint: `${batch.objects * batch.bytes}B`,
    });
    return { what, unit: 'seconds', predicted: links?.times?.checkpointSec, measured: median(times) };
  };
  return [
    await compare('lag of an idle link', smallWrite, 15),
    await compare(`delivery of a checkpoint of ${64 * files} MiB`, { objects: files, bytes: 64 * MiB, clients: 3 }, 1),
  ];
}
