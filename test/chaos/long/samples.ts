/** Takes the measures of the long run, and writes them to `samples.jsonl` and `trends.svg` at once. */
import { appendFile, statfs, writeFile } from 'node:fs/promises';
import { cpus } from 'node:os';
import { join } from 'node:path';
import { MiB } from '../../../src/base/units.ts';
import { percentile } from '../../support/statistics.ts';
import { systemDisk } from '../backends/backend.ts';
import type { Node } from '../deployment/node.ts';
import { now } from '../timeline.ts';
import type { World } from '../world.ts';
import { type Course, drawCourse } from './chart.ts';
import type { Timing } from './load.ts';
import { sparedNode, usedPercentOf } from './stock.ts';

export class Recorder {
  readonly course: Course;
  /** The requests since the last sample. */
  readonly timings: Timing[] = [];
  readonly #world: World;
  readonly #startedMs = now();
  #last = { atMs: now(), idleMs: idleMs() };

  constructor(world: World, minutes: number) {
    this.#world = world;
    this.course = { minutes, samples: [], faults: [] };
  }

  get minute(): number {
    return (now() - this.#startedMs) / 60_000;
  }

  async takeSample(): Promise<void> {
    const [timings, last] = [this.timings.splice(0), this.#last];
    this.#last = { atMs: now(), idleMs: idleMs() };
    const passedMs = now() - last.atMs;
    const durations = timings.filter(({ node }) => node === sparedNode).map(({ ms }) => ms);
    const sample = {
      minute: this.minute,
      p99: percentile(durations, 0.99),
      served: (1000 * timings.filter(({ isDone }) => isDone).length) / passedMs,
      cpu: 100 * (1 - (this.#last.idleMs - last.idleMs) / passedMs),
      testMemory: process.memoryUsage.rss() / MiB,
      ...(await measureServers(this.#world)),
    };
    this.course.samples.push(sample);
    const { folder } = this.#world.timeline;
    const line = JSON.stringify(sample, (_, value) => (typeof value === 'number' ? Number(value.toFixed(2)) : value));
    await appendFile(join(folder, 'samples.jsonl'), `${line}\n`);
    await this.draw();
  }

  async draw(): Promise<void> {
    await writeFile(join(this.#world.timeline.folder, 'trends.svg'), drawCourse(this.course));
  }
}

function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0);
}

function idleMs(): number {
  return sum(cpus().map(({ times }) => times.idle)) / cpus().length;
}

async function scrape(node: Node) {
  const asking = fetch(`http://${node.host.address}:9101/metrics`, { signal: AbortSignal.timeout(8_000) });
  return { node, text: await asking.then((response) => response.text()).catch(() => '') };
}

async function measureServers({ deployment }: World) {
  const pages = await Promise.all(deployment.nodes.map(scrape));
  const valuesAt = (place: string, metric: string) =>
    pages
      .filter(({ node }) => node.name === place || node.site === place)
      .flatMap(({ text }) => [...text.matchAll(new RegExp(`^${metric}(?:\\{.*\\})? (\\S+)`, 'gm'))])
      .map(([, value]) => Number(value));
  const freePercent = (site: string) => {
    const bytes = (kind: string) => valuesAt(site, `copyset_volume_${kind}_bytes`);
    // A new disk adds free space only until it is refilled. That would fake a trend, or hide one.
    if (Math.min(...bytes('live')) < 0.9 * Math.max(...bytes('live'))) return undefined;
    return (100 * sum(bytes('free'))) / sum(bytes('capacity'));
  };
  const { host } = deployment.nodes.find(({ name }) => name === sparedNode) as Node;
  const { blocks, bfree, bsize } = await statfs(host.outerPath(systemDisk));
  // A disk that is being examined cannot be unmounted after a loss of power.
  const running = deployment.site('east').nodes.filter((node) => node.host.state === 'running');
  const liveBytes = valuesAt('east', 'copyset_volume_live_bytes');
  const isComplete = liveBytes.length === deployment.site('east').plan.nodes.flat().length;
  return {
    memory: Number(valuesAt(sparedNode, 'process_resident_memory_bytes')[0]) / MiB,
    descriptors: valuesAt(sparedNode, 'process_open_fds')[0],
    catalog: Number(valuesAt('east', 'copyset_catalog_used_bytes')[0]) / MiB,
    revision: valuesAt(sparedNode, 'copyset_catalog_revision')[0],
    freeEast: freePercent('east'),
    freeWest: freePercent('west'),
    stored: isComplete ? sum(liveBytes) / MiB : undefined,
    filled: await usedPercentOf({ nodes: running }),
    systemDisk: ((blocks - bfree) * bsize) / MiB,
  };
}
