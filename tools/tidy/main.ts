/** Project rules that no other tool checks; part of `npm run check`. */
import { glob, readFile } from 'node:fs/promises';
import { readInterfaces } from '../interfaces.ts';
import { root } from '../process.ts';
import { bannedUses, noLeftovers, noModuleState } from './bans.ts';
import { layering, noCycles } from './layering.ts';
import { noPacking } from './packing.ts';
import { slowPatterns } from './patterns.ts';
import { quotedCommands } from './printed-commands.ts';
import { privateFiles } from './private-files.ts';
import { sizes } from './sizes.ts';
import { parseSource, type Rule, type Source, type Violation } from './source.ts';
import { noTestsOfWording } from './wording.ts';
import { explicitWrappers } from './wrappers.ts';

const rules: readonly Rule[] = [
  layering,
  noCycles,
  sizes,
  explicitWrappers,
  bannedUses,
  noLeftovers,
  noModuleState,
  noPacking,
  noTestsOfWording,
  quotedCommands,
];

const verdictsFile = `${root}node_modules/.cache/recheck.json`;

/** Leaves out generated files and installed packages. */
async function readTree(files: string): Promise<Source[]> {
  const sources: Source[] = [];
  for await (const path of glob(files, { cwd: root, exclude: ['*/node_modules'] })) {
    if (!path.includes('/generated/')) sources.push(parseSource(path, await readFile(root + path, 'utf8')));
  }
  return sources.sort((left, right) => (left.path < right.path ? -1 : 1));
}

export function findViolations(sources: readonly Source[]): Violation[] {
  return rules.flatMap((rule) => rule(sources));
}

if (import.meta.main) {
  const sources = await readTree('{src,planner,console,deploy,tools,test,bench}/**/*.{ts,tsx}');
  const launchers = await readTree('bin/*.mjs');
  const slow = await slowPatterns([...sources, ...launchers], verdictsFile);
  const violations = [...findViolations(sources), ...privateFiles(sources, readInterfaces()), ...slow];
  for (const { path, line, message } of violations) console.error(`${path}:${line} ${message}`);
  process.exitCode = violations.length === 0 ? 0 : 1;
}
