/** `npm run fuzz -- [--minutes 5] [TARGET...]` runs the fuzz targets one after the other. See README.md. */
import { spawnSync } from 'node:child_process';
import { mkdir, writeFile } from 'node:fs/promises';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { nodeCommand } from './jazzer/node-command.ts';
import { targets } from './targets.ts';

/** The coverage of these folders guides the fuzzer. Instrumenting the store below them would only slow it down. */
const instrumented = [
  'api/s3/',
  'contracts/s3/',
  'contracts/policy/',
  'store/access/',
  'features/hub/',
  'features/sites/blocks/differences/',
  'features/sites/link/',
  'contracts/hub/',
  'contracts/checkpoints/safetensors/',
  'base/text/',
];

/** Returns whether the target ran for the whole time without a finding. */
async function fuzz(name: string, minutes: number): Promise<boolean> {
  const target = targets[name];
  if (target === undefined)
    throw new Error(`There is no target ${name}. Choose from ${Object.keys(targets).join(', ')}`);
  const folder = join('tmp', 'fuzz', name);
  await mkdir(folder, { recursive: true });
  for (const [index, seed] of target.seeds.entries()) await writeFile(join(folder, `seed-${index}`), seed);
  const [command = '', ...commandArguments] = await nodeCommand();
  const node = [
    ...commandArguments,
    '--no-warnings',
    '--import',
    join(import.meta.dirname, 'jazzer', 'strip-types.mjs'),
  ];
  const jazzer = [
    createRequire(import.meta.url).resolve('@jazzer.js/core/dist/cli.js'),
    join(import.meta.dirname, 'jazzer', 'entry.mjs'),
    folder,
    ...instrumented.map((path) => `--includes=src/${path}`),
    '--excludes=node_modules',
    // The detectors watch for requests and files, which the targets themselves use.
    '--disableBugDetectors=.*',
    '--timeout=120000',
  ];
  const libFuzzer = [
    `-max_total_time=${Math.ceil(minutes * 60)}`,
    '-max_len=4096',
    '-rss_limit_mb=4096',
    `-artifact_prefix=${folder}-`,
    '-print_final_stats=1',
  ];
  const env = { ...process.env, COPYSET_FUZZ_TARGET: name };
  return spawnSync(command, [...node, ...jazzer, '--', ...libFuzzer], { env, stdio: 'inherit' }).status === 0;
}

const { values, positionals } = parseArgs({
  options: { minutes: { type: 'string', default: '5' } },
  allowPositionals: true,
});
for (const name of positionals.length > 0 ? positionals : Object.keys(targets)) {
  const hasPassed = await fuzz(name, Number(values.minutes));
  console.log(hasPassed ? `${name}: no finding` : `${name}: FAILED; the input is in tmp/fuzz/${name}-crash-*`);
  if (!hasPassed) process.exitCode = 1;
}
