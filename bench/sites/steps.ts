/** Measures how soon the weights of a training step are readable in the other site, from the end of their save. */

import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { S3Client } from '../../test/support/client.ts';
import type { SlowLink } from '../../test/support/slow-link.ts';
import { bucket } from '../load/endpoint.ts';
import type { Replicator } from './replicators.ts';
import { partsOf, type Training } from './training.ts';
import { arrivalOf } from './workloads.ts';

export type MeasuredStep = {
  readonly lagMs: number;
  readonly saveMs: number;
  /** The bytes that crossed the link in both directions, as a fraction of the weights. */
  readonly sentShare: number;
};

export type MeasuredSteps = Readonly<Record<'first' | 'second' | 'third', MeasuredStep>>;

export async function measureSteps(replicator: Replicator, link: SlowLink, training: Training): Promise<MeasuredSteps> {
  using source = new S3Client(replicator.source);
  using target = new S3Client(replicator.target);
  const traffic = () => link.arrived.near + link.arrived.far;
  const save = async (step: number) => {
    const key = `step-${step}.safetensors`;
    const body = await readFile(join(training.folder, key));
    const [before, startedMs] = [traffic(), performance.now()];
    await source.putParts(bucket, key, partsOf(body));
    const savedMs = performance.now();
    const lagMs = (await arrivalOf(target, [key])) - savedMs;
    const copy = await target.get(bucket, key);
    if (copy?.body.equals(body) !== true) throw new Error(`the target has a wrong copy of ${key}`);
    return { lagMs, saveMs: savedMs - startedMs, sentShare: (traffic() - before) / body.length };
  };
  return { first: await save(1), second: await save(2), third: await save(3) };
}
