/**
 * Measures how long eight edges need to load one model, with and without a fleet, and simulates 200: `npm run
 * bench -- fleet [--quick] [--only machines|simulation] [--mbits N] [--block-mib N] [--write]`.
 */
import { parseArgs } from 'node:util';
import { MiB } from '../../src/base/units.ts';
import { whyNoNetwork } from '../../test/store/cluster/machines/network.ts';
import { formatFixed, formatWhole } from '../../test/support/statistics.ts';
import { markdownTable } from '../../tools/docs/table.ts';
import { installIfPossible } from '../../tools/engines/debian.ts';
import { commonOptions, optionsOrExit, wholeNumber } from '../command-line.ts';
import { loadText, machine } from '../machine.ts';
import { type ResultSection, writeResult } from '../results-file.ts';
import { loadOnMachines } from './machines.ts';
import type { Load, Scenario } from './scenario.ts';
import { simulateLoad } from './simulation.ts';

type Shape = Pick<Scenario, 'edges' | 'isFleet'>;

const alone: Shape = { edges: 1, isFleet: true };
const eightMembers: Shape = { edges: 8, isFleet: true };
const acceptedRatio = 1.5;

const options = optionsOrExit((args) => {
  const { values } = parseArgs({
    args,
    options: {
      quick: commonOptions.quick,
      write: commonOptions.write,
      only: { type: 'string' },
      mbits: { type: 'string', default: '200' },
      'block-mib': { type: 'string' },
    },
  });
  if (![undefined, 'machines', 'simulation'].includes(values.only))
    throw new Error('--only takes machines or simulation');
  const blockMiB = wholeNumber('--block-mib', Number(values['block-mib'] ?? (values.quick ? 1 : 4)));
  return { ...values, blockMiB, mbits: wholeNumber('--mbits', Number(values.mbits)) };
});

/** Returns a table that compares each shape with one member, and the ratios of their times. */
async function compare(
  load: (scenario: Scenario) => Promise<Load>,
  work: Omit<Scenario, keyof Shape>,
  shapes: readonly Shape[],
) {
  const rows: string[][] = [];
  const ratios = new Map<Shape, number>();
  let aloneMs: number | undefined;
  for (const shape of [alone, ...shapes]) {
    const name = shape === alone ? 'one member' : `${shape.edges} ${shape.isFleet ? 'members' : 'separate edges'}`;
    console.error(`Loading ${work.blocks} blocks on ${name}`);
    const { ms, siteBytes } = await load({ ...work, ...shape });
    aloneMs ??= ms;
    ratios.set(shape, ms / aloneMs);
    const models = siteBytes / (work.blocks * work.blockBytes);
    rows.push([name, `${formatFixed(ms / 1000, 1)} s`, formatFixed(ms / aloneMs, 2), formatFixed(models, 2)]);
  }
  const model = `${formatWhole(work.blocks)} blocks of ${work.blockBytes / MiB} MiB`;
  return {
    ratios,
    table: markdownTable([model, 'until all have them', 'times one member', 'models sent by the site'], rows),
  };
}

async function measure(): Promise<void> {
  const missing = whyNoNetwork() ?? installIfPossible('curl', 'curl');
  if (missing !== undefined) return console.log(`Skipped the measurement with real processes: ${missing}\n`);
  const { quick, blockMiB, mbits } = options;
  const loadBefore = loadText();
  const work = { blocks: quick ? 16 : 256, blockBytes: blockMiB * MiB, bytesPerSecond: (mbits * 1e6) / 8 };
  const { table, ratios } = await compare(loadOnMachines, work, [eightMembers, { edges: 8, isFleet: false }]);
  const verdict = (ratios.get(eightMembers) ?? Infinity) <= acceptedRatio ? 'met' : '**not met**';
  await report('fleet', [
    table,
    quick
      ? 'So few blocks say nothing about the goal.'
      : `The goal that eight members need at most ${acceptedRatio} times as long as one is ${verdict}.`,
    `Every link has ${mbits} Mbit/s; ${machine()}; load average before ${loadBefore}, after ${loadText()}`,
  ]);
}

async function simulate(): Promise<void> {
  const paragraphs = ['**Simulated, not measured.** Every link has 0.5 GB/s.'];
  const shapes = [eightMembers, { edges: 200, isFleet: true }, { edges: 200, isFleet: false }];
  for (const blocks of options.quick ? [16] : [256, 2048])
    paragraphs.push(
      (await compare(simulateLoad, { blocks, blockBytes: 8 * MiB, bytesPerSecond: 0.5e9 }, shapes)).table,
    );
  await report('fleet-simulation', paragraphs);
}

async function report(section: ResultSection, paragraphs: readonly string[]): Promise<void> {
  const result = paragraphs.join('\n\n');
  console.log(`${result}\n`);
  if (options.write) await writeResult(section, result);
}

if (options.only !== 'simulation') await measure();
if (options.only !== 'machines') await simulate();
