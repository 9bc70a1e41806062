/**
 * `npm run baseline` adds the examples of the last commit that has changed the program; see README.md. Arguments name
 * single parts. Each part runs in a process of its own, because most need another date.
 */
import { execFileSync } from 'node:child_process';
import { appendFileSync, existsSync, mkdirSync, writeFileSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { root } from '../../../../tools/process.ts';
import { fakeTimeVariables } from '../../../support/faketime.ts';
import { makeStore } from '../make-store.ts';
import { Deployment, type Setup, setups, setupsOf, whyNoSetup } from '../releases/deployment.ts';
import { programOf } from '../releases/releases.ts';
import { endSetup, writeSetup } from '../releases/write.ts';
import { makeCatalogLog } from './catalog-log.ts';
import { makeEngines } from './engines.ts';
import { checksumOf, decompress, exampleOf, linesOf, listFile, pack, releasesWith, scratchFolder } from './examples.ts';
import { fixedBytes } from './fixed-bytes.ts';
import { examineRecords, type StoredRecord } from './records.ts';
import { makeSites } from './sites.ts';

/** The servers run on this date, so whatever expires has expired before the first test. */
const pastMs = Date.UTC(2020, 0, 1);
const inThePresent = ['records', 'engines', 'catalog-log'];

const git = (...args: string[]) => execFileSync('git', args, { cwd: root, encoding: 'utf8' });
const program = ['--', 'bin', 'src'];

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: { release: { type: 'string' }, part: { type: 'string' } },
});
const release = values.release ?? git('log', '-1', '--format=%H', ...program).slice(0, 9);

function refuseExisting(file: string): void {
  if (releasesWith(file).includes(release) || existsSync(exampleOf(release, file)))
    throw new Error(`${release} has its ${file}, and an example is never taken again. A new commit gets a new one.`);
}

function add(file: string, write: (path: string) => void): void {
  refuseExisting(file);
  mkdirSync(exampleOf(release, ''), { recursive: true });
  write(exampleOf(release, file));
  appendFileSync(listFile, `${checksumOf(release, file)}  ${release}/${file}\n`);
}

function addLines(file: string, lines: readonly string[]): void {
  if (lines.length > 0) add(file, (path) => writeFileSync(path, `${lines.join('\n')}\n`));
}

function addArchive(name: string, folder: string): void {
  add(`${name}.tar.zst`, (archive) => {
    pack(folder, archive);
    const content = decompress(archive);
    for (const path of [root, `${homedir()}/`, process.env.PREPARED_RELEASES])
      if (path !== undefined && content.includes(path))
        throw new Error(`${archive} contains your path ${path}. Delete it.`);
  });
}

/** These parts use the code of this working tree. */
const ownParts: Readonly<Record<string, (scratch: string) => Promise<void>>> = {
  records: async () => {
    const { missing } = examineRecords(linesOf('records.jsonl').map((line) => JSON.parse(line) as StoredRecord));
    addLines('records.jsonl', missing.map((record) => JSON.stringify(record)).sort());
    const stored = linesOf('bytes.txt');
    addLines(
      'bytes.txt',
      fixedBytes.filter((line) => !stored.includes(line)),
    );
  },
  store: async (scratch) => {
    await makeStore(scratch);
    addArchive('store', scratch);
  },
  sites: async (scratch) => {
    await makeSites(join(scratch, 'sites'), join(scratch, 'backup'));
    for (const name of ['sites', 'backup']) addArchive(name, join(scratch, name));
  },
  engines: async (scratch) => {
    await makeEngines(scratch);
    addArchive('engines', scratch);
  },
  'catalog-log': async (scratch) => {
    await makeCatalogLog(scratch);
    addArchive('catalog-log', scratch);
  },
};

async function addSetup(setup: Setup): Promise<void> {
  const missing = whyNoSetup(setup);
  if (missing !== undefined) throw new Error(missing);
  await using all = await Deployment.reserve(release, setup);
  await endSetup(all, await writeSetup(all, { isStored: true }));
  await all.saveEngines();
  addArchive(setup, all.folder);
}

function addAll(): void {
  const isOwn = values.release === undefined;
  if (isOwn && git('status', '--short', ...program) !== '')
    throw new Error('Commit your changes to the program first.');
  const known = [...(isOwn ? Object.keys(ownParts) : []), ...setupsOf(release)];
  const names = positionals.length > 0 ? positionals : known;
  for (const name of names) {
    if (!known.includes(name)) throw new Error(`${name} is unknown. The parts are ${known.join(', ')}.`);
    refuseExisting(`${name}.tar.zst`);
  }
  // The installation needs the true date to verify certificates.
  if (names.some((name) => !(name in ownParts))) programOf(release);
  for (const name of names) {
    console.error(`Writing the ${name} of ${release} ...`);
    const offset = `FAKETIME=-${Math.floor((Date.now() - pastMs) / 1000)}`;
    const variables = ['TMPDIR=/tmp', ...(inThePresent.includes(name) ? [] : [...fakeTimeVariables(), offset])];
    const command = [process.execPath, import.meta.filename, '--release', release, '--part', name];
    execFileSync('env', [...variables, ...command], { stdio: 'inherit' });
  }
}

const setup = setups.find((each) => each === values.part);
if (values.part === undefined) addAll();
else if (setup !== undefined) await addSetup(setup);
else {
  await using scratch = await scratchFolder();
  await ownParts[values.part]?.(scratch.path);
}
