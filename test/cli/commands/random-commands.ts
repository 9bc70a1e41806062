/** Runs random `cp`, `mv` and `sync` commands on random trees, with injected errors, and lets the model judge them. */
import { mkdir, readdir, readFile, rm, rmdir, stat, symlink, writeFile } from 'node:fs/promises';
import { dirname } from 'node:path';
import { type Random, seededRandom } from '../../../src/base/random.ts';
import { partialFile } from '../../../src/cli/client/transfer/download.ts';
import { CommandSandbox, keyKinds } from '../../support/command-sandbox.ts';
import { replayWith, traceTo } from '../../support/seeds.ts';
import type { Unruly } from '../../support/unruly-proxy.ts';
import { type Command, judge, type State } from './model.ts';

const names = ['a', 'a', 'v1', 'v1', 'A', 'b c+%41', 'é\x1b\n', 'x.tmp'];
const namesOnlyForKeys = ['..', '.', ''];
const fileRoots = ['one', 'one', 'two', 'one/v1'];
const objectRoots = ['p', 'p', 'q', 'p/v1', 'p/v1/v1', 'pp'];
const verbs = ['cp', 'mv', 'cp -r', 'mv -r', 'mv -r', 'sync', 'sync --delete', 'sync --delete'] as const;
const faults: readonly Unruly[] = ['deny', 'deny', 'full', 'lose', 'cut', 'throttle'];
const versioning = '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>';
const commandsPerSeed = 6;

export async function runRandomCommands(seed: number): Promise<void> {
  const random = seededRandom(seed);
  await using box = await CommandSandbox.start(pick(random, keyKinds));
  if (random.float() < 0.5) await box.client.putBucketSetting('bucket', 'versioning', versioning);
  for (let step = 0; step < commandsPerSeed; step++) {
    for (let count = step === 0 ? 16 : 3; count > 0; count--) await addSomething(box, random);
    const before = await stateOf(box);
    const command = chooseCommand(random, before);
    const injected = injectFaults(box, random);
    const { code, lines, err } = await box.run(...argumentsOf(box, command, random));
    const story = JSON.stringify({ command, injected, code, lines, err });
    traceTo()?.(story);
    try {
      const outcome = { code, hadFaults: injected.length > 0 };
      judge(command, { before, after: await stateOf(box) }, outcome);
    } catch (cause) {
      throw new Error(`${story}\nReplay: ${replayWith(seed, 'test/cli/commands/random-commands.ci.test.ts')}`, {
        cause,
      });
    }
  }
}

function pick<T>(random: Random, choices: readonly T[]): T {
  return choices[random.integer(choices.length)] as T;
}

function chooseName(random: Random, roots: readonly string[], choices = names): string {
  const below = Array.from({ length: pick(random, [1, 1, 2]) }, () => pick(random, choices));
  return [pick(random, roots), ...below].join('/');
}

/** All contents have the same size, and some are equal, so only a checksum tells them apart. */
async function addSomething(box: CommandSandbox, random: Random): Promise<void> {
  const content = `content ${100 + random.integer(random.float() < 0.3 ? 2 : 900)}`;
  const dice = random.float();
  if (dice < 0.45) {
    const name = chooseName(random, objectRoots, dice < 0.05 ? [...names, ...namesOnlyForKeys] : names);
    return box.putObjects({ [name]: content });
  }
  const path = box.path(chooseName(random, fileRoots));
  const files = Object.keys(await box.files());
  const other = box.path(files.length > 0 && random.float() < 0.9 ? pick(random, files) : 'missing');
  try {
    await mkdir(dirname(path), { recursive: true });
    if (dice < 0.85) await writeFile(path, content);
    else if (dice < 0.95) await symlink(other, path);
    else if (dice < 0.985) await symlink(dirname(other), path);
    else await writeFile(Buffer.concat([Buffer.from(path), Buffer.from([0xff])]), content);
  } catch {
    // Something else has this name already.
  }
}

function chooseCommand(random: Random, { stored, links }: State): Command {
  const verb = pick(random, verbs);
  const [fromKind, toKind] = pick(random, ['file object', 'object file', 'object object']).split(' ');
  // The model knows every file by one name, so no argument leads through a link.
  const isDirect = (place: string) => ![...links.keys()].some((link) => `${place}/`.startsWith(`${link}/`));
  const rootsOf = (kind = '') =>
    (kind === 'file' ? fileRoots : objectRoots).map((root) => `${kind}:${root}`).filter(isDirect);
  const dryRun = random.float() < 0.1;
  const sources = [...stored.keys(), ...links.keys()].filter((place) => place.startsWith(`${fromKind}:`));
  if (verb === 'cp' || verb === 'mv') {
    const to = `${pick(random, rootsOf(toKind))}/${pick(random, ['single', 'x.tmp'])}`;
    const isDirectory =
      links.get(to) === 'directory' || [...stored.keys(), ...links.keys()].some((place) => place.startsWith(`${to}/`));
    const from = pick(random, [...sources, `${fromKind}:missing`]);
    return { verb, from, to: isDirectory ? `${toKind}:single` : to, excluded: undefined, dryRun };
  }
  const excluded = random.float() < 0.2 ? '.tmp' : undefined;
  return { verb, from: pick(random, rootsOf(fromKind)), to: pick(random, rootsOf(toKind)), excluded, dryRun };
}

function argumentsOf(box: CommandSandbox, { verb, from, to, excluded, dryRun }: Command, random: Random): string[] {
  const locationOf = (place: string) =>
    place.startsWith('file:') ? box.path(place.slice('file:'.length)) : box.url(place.slice('object:'.length));
  return [
    ...verb.split(' '),
    ...[from, to].map(locationOf),
    ...(excluded === undefined ? [] : ['--exclude', `*${excluded}`]),
    ...(dryRun ? ['--dry-run'] : []),
    ...['--parallel', pick(random, ['1', '8'])],
  ];
}

/** Returns the list to which the faults are added as they happen. */
function injectFaults({ proxy }: CommandSandbox, random: Random): string[] {
  const rate = pick(random, [0, 0, 0.15]);
  const own = seededRandom(random.integer(2 ** 30)); // the number of requests varies
  const injected: string[] = [];
  proxy.decide = ({ method, target }) => {
    if (own.float() >= rate) return undefined;
    const fault = pick(own, faults);
    injected.push(`${fault} ${method} ${target}`);
    return fault;
  };
  return injected;
}

/** First removes empty directories and unfinished downloads, which the model does not know. */
async function stateOf(box: CommandSandbox): Promise<State> {
  const stored = new Map(Object.entries(await box.objects()).map(([name, content]) => [`object:${name}`, content]));
  const links = new Map<string, string>();
  const badNames: string[] = [];
  const add = async (directory: string) => {
    for (const entry of await readdir(box.path(directory), { withFileTypes: true })) {
      const name = directory + entry.name;
      const path = box.path(name);
      if (name.includes('\uFFFD')) badNames.push(`file:${name}`);
      else if (entry.isDirectory()) await add(`${name}/`);
      else if (entry.isSymbolicLink()) links.set(`file:${name}`, await targetOf(path));
      else stored.set(`file:${name}`, await readFile(path, 'utf8'));
    }
  };
  await mkdir(box.path(), { recursive: true });
  await removeLeftovers(box.path());
  await add('');
  return { stored, links, badNames };
}

async function removeLeftovers(path: string): Promise<void> {
  for (const entry of await readdir(path, { withFileTypes: true })) {
    if (partialFile.test(entry.name)) await rm(`${path}/${entry.name}`);
    if (!entry.isDirectory()) continue;
    await removeLeftovers(`${path}/${entry.name}`);
    await rmdir(`${path}/${entry.name}`).catch(() => undefined); // it is not empty
  }
}

async function targetOf(link: string): Promise<string> {
  const found = await stat(link).catch(() => undefined);
  return found === undefined ? 'nothing' : found.isDirectory() ? 'directory' : readFile(link, 'utf8');
}
