/** Compares the time until the other site has a write with the plan. */
import { KiB, MiB } from '../../src/base/units.ts';
import { median } from '../../test/support/statistics.ts';
import { startCopysetPair } from '../sites/site-pair.ts';
import { type Batch, checkArrived, untilArrived, upload } from '../sites/uploads.ts';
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
  await pair.addBucket(bucket);
  await pair.replicate(bucket);
  // The time includes the upload, because replication begins during it.
  const secondsToDeliver = async (batch: Batch) => {
    const startedMs = performance.now();
    const uploaded = await upload(pair, bucket, batch);
    await untilArrived(pair, uploaded);
    const seconds = (performance.now() - startedMs) / 1000;
    await checkArrived(pair, uploaded);
    return seconds;
  };
  const compare = async (what: string, batch: Batch, repeats: number): Promise<Comparison> => {
    const times: number[] = [];
    while (times.length < repeats) times.push(await secondsToDeliver(batch));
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
