/** `npm run bench -- NAME` runs bench/NAME/main.ts. The first comment of that file is the text for `--help`. */

import { readFileSync } from 'node:fs';
import { assert } from '../src/base/assert.ts';
import { root } from './process.ts';

const benchmarks = {
  cluster: 'Measures how a site scales, and compares it with other clusters.',
  'cold-move': 'Measures how fast objects move to a cold placement, and how that delays small requests.',
  commands: 'Times the commands beside mc and s5cmd, and a data set for PyTorch beside boto3.',
  features: 'Times all other features through each interface, with a small and a ten times larger input.',
  fleet: 'Measures how long many edges need to load one model.',
  'hub-upload': 'Measures how the time and the records of `hf upload` grow with the number of files.',
  'large-store': 'Compares the costs in a store of millions of objects with those in a small one.',
  migration: 'Measures the first start on a large store of an earlier release.',
  overview: 'Draws the charts of the README and of docs/benchmarks.md from saved results.',
  peers: 'Compares Copyset with other object stores.',
  planner: "Compares the planner's predictions with running stores.",
  's3-volume': 'Measures the CPU time of small and large transfers to a volume in S3.',
  scale: 'Counts the work of the nodes of a large site.',
  sites: 'Measures replication over fast and slow links, failover and an edge.',
  teams: 'Measures how teams share one node, and what a hostile team can do to a quiet one.',
  transfers: 'Compares the CPU time of saving and loading checkpoints with MinIO.',
};

const usage = 'Run a benchmark with `npm run bench -- NAME`. Add `--help` to see its options.';
const wrongUse = 2;

type Action = { readonly print: string } | { readonly error: string } | { readonly run: readonly string[] };

export function chooseAction([name = '--help', ...args]: readonly string[]): Action {
  if (name === '--help') {
    const lines = Object.entries(benchmarks).map(([each, purpose]) => `  ${each.padEnd(15)}${purpose}`);
    return { print: [usage, '', ...lines].join('\n') };
  }
  if (!Object.hasOwn(benchmarks, name)) return { error: `unknown benchmark "${name}"; \`npm run bench\` lists them` };
  const program = `${root}bench/${name}/main.ts`;
  return args.includes('--help') ? { print: firstComment(program) } : { run: [program, ...args] };
}

function firstComment(path: string): string {
  const text = readFileSync(path, 'utf8');
  const comment = text.slice('/**'.length, text.indexOf('*/'));
  return comment.replaceAll(/^ \* ?/gm, '').trim();
}

if (import.meta.main) {
  const action = chooseAction(process.argv.slice(2));
  if ('run' in action) {
    assert(process.execve !== undefined, 'Linux and macOS have execve');
    // The benchmark replaces this process, so it receives the signals and decides the exit code.
    process.execve(process.execPath, [process.execPath, ...process.execArgv, ...action.run], process.env);
  } else if ('print' in action) {
    console.log(action.print);
  } else {
    console.error(`bench: ${action.error}`);
    process.exitCode = wrongUse;
  }
}
