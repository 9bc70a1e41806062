/** Project rules that no other tool checks; part of `npm run check`. */
import { glob, readFile } from 'node:fs/promises';
import { root } from '../process.ts';
import { bannedUses, noLeftovers, noModuleState } from './bans.ts';
import { layering, noCycles } from './layering.ts';
import { noPacking } from './packing.ts';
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
];

/** All source files except generated ones. */
async function readTree(): Promise<Source[]> {
  const sources: Source[] = [];
  for await (const path of glob('{src,planner,console,deploy,tools,test,bench}/**/*.{ts,tsx}', { cwd: root })) {
    if (!path.includes('/generated/')) sources.push(parseSource(path, await readFile(root + path, 'utf8')));
  }
  return sources.sort((left, right) => (left.path < right.path ? -1 : 1));
}

export function findViolations(sources: readonly Source[]): Violation[] {
  return rules.flatMap((rule) => rule(sources));
}

if (import.meta.main) {
  const violations = findViolations(await readTree());
  for (const { path, line, message } of violations) console.error(`${path}:${line} ${message}`);
  process.exitCode = violations.length === 0 ? 0 : 1;
}
