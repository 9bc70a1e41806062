/** The commands of `copyset plan`. The CLI loads them only when the first argument is `plan` or `help`. */

import { flagOf } from '../src/base/config/option.ts';
import { CopysetError } from '../src/base/errors.ts';
import { readTextFile } from '../src/base/text/text-file.ts';
import { type Command, commandDefiner, exitCodes } from '../src/clients/terminal/command.ts';
import type { commonOptions } from '../src/clients/terminal/options.ts';
import type { Terminal } from '../src/clients/terminal/terminal.ts';
import { planOptions } from './options.ts';
import type { Chart } from './plots.ts';
import type { RawInputs } from './question.ts';

const defineCommand = commandDefiner<typeof commonOptions & typeof planOptions>();

const plan = defineCommand({
  name: 'plan',
  text: 'say how many servers the data needs, how full they get, and what happens when something fails',
  arguments: [{ name: 'file', text: 'YAML file that describes the sites', optional: true }],
  options: [
    ...(['data', 'growth', 'disk', 'disksPerServer', 'copies', 'erasure', 'survive', 'servers', 'racks'] as const),
    ...(['sites', 'set', 'live', 'dir', 'details', 'out', 'json'] as const),
  ],
  run: async ({ args: [file], options }, { terminal, connect }) => {
    const { questionAbout } = await import('./question.ts');
    const { planFor } = await import('./plan.ts');
    const { detailsOf, jsonOf } = await import('./details.ts');
    const { summaryOf } = await import('./summary.ts');
    const { measure } = await import('./live.ts');
    const { data, growth, disk, disksPerServer, copies, erasure, survive, servers, racks, sites } = options;
    const hardware = { disk, 'disks-per-server': disksPerServer, servers, racks, sites };
    const flags = { data, growth, copies, erasure, survive, ...hardware };
    const given = Object.fromEntries(Object.entries(flags).filter(([, value]) => value !== undefined));
    const live = options.live ? await measure(await connect(options.dir).status({})) : undefined;
    const question = questionAbout([
      [live?.raw ?? {}, 'measured'],
      [file === undefined ? {} : await readYaml(file), 'given'],
      [{ ...given, ...pairsOf(options.set) }, 'given'],
    ]);
    const found = planFor(question);
    const delays = live?.delays ?? {};
    if (options.json) terminal.out(`${JSON.stringify({ ...jsonOf(found, question, delays), advice: live?.advice })}\n`);
    else {
      const columns = Math.min(terminal.columns ?? 100, 100);
      terminal.out(summaryOf(found, question, { columns, advice: live?.advice ?? [] }));
      if (options.details) terminal.out(detailsOf(found, question, delays));
    }
    if (options.out !== undefined) {
      const { fillChart } = await import('./charts.ts');
      await draw([fillChart(found)], options.out, terminal);
    }
    return found.shortcomings.length === 0 ? exitCodes.ok : exitCodes.notMet;
  },
});

const model = defineCommand({
  name: 'plan model',
  text: 'compare replication protocols by the mathematical model, and plot its parameters',
  arguments: [],
  options: ['set', 'out', 'json'],
  run: async ({ options }, { terminal }) => {
    const { compareProtocols, modelFrom, printComparison } = await import('./model/comparison.ts');
    const compared = compareProtocols(modelFrom(pairsOf(options.set)));
    terminal.out(options.json ? `${JSON.stringify(compared)}\n` : printComparison(compared));
    if (options.out !== undefined) {
      const { modelCharts } = await import('./charts.ts');
      await draw(modelCharts(compared), options.out, terminal);
    }
    return exitCodes.ok;
  },
});

export const planCommands: readonly Command[] = [plan, model];

async function draw(charts: readonly Chart[], directory: string, { err }: Terminal): Promise<void> {
  const { writeCharts } = await import('./plots.ts');
  for (const path of await writeCharts(charts, directory)) err(`wrote ${path}\n`);
}

function pairsOf(texts: readonly string[]): Record<string, string> {
  return Object.fromEntries(
    texts.map((text) => {
      const [, name, value] = /^([^=]+)=(.+)$/.exec(text) ?? [];
      if (name !== undefined && value !== undefined) return [name, value];
      throw new CopysetError('request.invalid', `${flagOf(planOptions, 'set')} is "${text}"; write NAME=VALUE`);
    }),
  );
}

async function readYaml(path: string): Promise<RawInputs> {
  const { parse } = await import('yaml');
  const { recordOf } = await import('./question.ts');
  const text = await readTextFile(path);
  try {
    return recordOf(parse(text), path);
  } catch (cause) {
    if (cause instanceof CopysetError) throw cause;
    throw new CopysetError('request.invalid', `${path}: ${(cause as Error).message}`, { cause });
  }
}
