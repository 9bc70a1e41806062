/**
 * `npm run baseline` writes the examples of the version in package.json; see README.md. Arguments name single parts.
 * Each part runs in a process of its own, because some need another date.
 */
import { execFileSync } from 'node:child_process';
import { mkdir, writeFile } from 'node:fs/promises';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { version } from '../../../../src/server/version.ts';
import { root } from '../../../../tools/process.ts';
import { fakeTimeVariables } from '../../../support/faketime.ts';
import { makeStore } from '../make-store.ts';
import { makeEngines } from './engines.ts';
import { decompress, exampleOf, pack, scratchFolder } from './examples.ts';
import { fixedBytes } from './fixed-bytes.ts';
import { examineRecords } from './records.ts';
import { makeSites } from './sites.ts';

/** The servers run on this date, so whatever expires has expired before the first test. */
const pastMs = Date.UTC(2020, 0, 1);
const inThePast = ['store', 'sites'];

const git = (...args: string[]) => execFileSync('git', args, { cwd: root, encoding: 'utf8' });

const parts: Readonly<Record<string, (scratch: string) => Promise<void>>> = {
  commit: async () => {
    const program = ['--', 'bin', 'src'];
    if (git('status', '--short', ...program) !== '') throw new Error('Commit your changes to the program first.');
    await writeFile(exampleOf(version, 'commit'), git('log', '-1', '--format=%H', ...program));
  },
  records: async () => {
    const lines = examineRecords([]).missing.map((record) => `${JSON.stringify(record)}\n`);
    await writeFile(exampleOf(version, 'records.jsonl'), lines.sort().join(''));
    await writeFile(exampleOf(version, 'bytes.txt'), `${fixedBytes.join('\n')}\n`);
  },
  store: async (scratch) => {
    await makeStore(scratch);
    save('store', scratch);
  },
  sites: async (scratch) => {
    await makeSites(join(scratch, 'sites'), join(scratch, 'backup'));
    for (const name of ['sites', 'backup']) save(name, join(scratch, name));
  },
  engines: async (scratch) => {
    await makeEngines(scratch);
    save('engines', scratch);
  },
};

function save(name: string, folder: string): void {
  const archive = exampleOf(version, `${name}.tar.zst`);
  pack(folder, archive);
  const content = decompress(archive);
  for (const path of [root, `${homedir()}/`])
    if (content.includes(path)) throw new Error(`${archive} contains your path ${path}. Do not commit it.`);
}

function makeAll(names: readonly string[]): void {
  if (git('tag', '--list', `v${version}`) !== '')
    throw new Error(`${version} is released, so its examples never change. Raise the version in package.json.`);
  for (const name of names) {
    console.error(`Writing the ${name} of ${version} ...`);
    const offset = `FAKETIME=-${Math.floor((Date.now() - pastMs) / 1000)}`;
    const variables = ['TMPDIR=/tmp', ...(inThePast.includes(name) ? [...fakeTimeVariables(), offset] : [])];
    execFileSync('env', [...variables, process.execPath, import.meta.filename, '--part', name], { stdio: 'inherit' });
  }
}

const args = process.argv.slice(2);
if (args[0] === '--part') {
  const make = parts[args[1] ?? ''];
  if (make === undefined) throw new Error(`${args[1]} is unknown. The parts are ${Object.keys(parts).join(', ')}.`);
  await mkdir(exampleOf(version, ''), { recursive: true });
  await using scratch = await scratchFolder();
  await make(scratch.path);
} else {
  makeAll(args.length > 0 ? args : Object.keys(parts));
}
