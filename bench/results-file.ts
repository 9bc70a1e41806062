/**
 * `--write` replaces one section of docs/benchmarks.md with the result of this run. A section is between `<!-- result:
 * NAME -->` and `<!-- end -->`.
 */
import { readFile, writeFile } from 'node:fs/promises';
import { basename, dirname } from 'node:path';

const resultsFile = new URL('../docs/benchmarks.md', import.meta.url);

export type ResultSection =
  | 'peers'
  | 'transfers'
  | `commands${'' | '-tls' | '-nodes'}`
  | `large-store-${string}`
  | `features-${string}`
  | 'scaling'
  | 'scale'
  | 'scale-real'
  | 'clusters'
  | 'fast-links'
  | 'sites'
  | 'steps'
  | 'failover'
  | 'pair'
  | 'edge'
  | 'fleet'
  | 'fleet-simulation'
  | 'planner'
  | 'teams'
  | 'team-attacks'
  | 'overview';

/** Writes the result below the day and the command of this run. */
export async function writeResult(section: ResultSection, result: string): Promise<void> {
  const args = process.argv
    .slice(2)
    .join(' ')
    .replace(/--baseline[ =]\S+/g, '--baseline DIR')
    .replace(/--program[ =]\S+/g, '--program PATH');
  const name = basename(dirname(process.argv[1] ?? ''));
  const command = `\`npm run bench -- ${name} ${args}\``;
  const day = new Date().toISOString().slice(0, 10);
  await replaceSection(section, `${day}, ${command}\n\n${result}`);
}

async function findSection(section: ResultSection) {
  const text = await readFile(resultsFile, 'utf8');
  const place = new RegExp(`(<!-- result: ${section} -->\n)[^]*?(<!-- end -->)`);
  const [found] = place.exec(text) ?? [];
  if (found === undefined) throw new Error(`docs/benchmarks.md has no section "${section}"`);
  return { text, place, found };
}

/** Returns the cells of each row in the section's tables. */
export async function readRows(section: ResultSection): Promise<string[][]> {
  const lines = (await findSection(section)).found.split('\n').filter((line) => line.startsWith('|'));
  return lines.map((line) =>
    line
      .split('|')
      .slice(1, -1)
      .map((cell) => cell.trim()),
  );
}

export async function replaceSection(section: ResultSection, content: string): Promise<void> {
  const { text, place } = await findSection(section);
  await writeFile(
    resultsFile,
    text.replace(place, (_, start: string, end: string) => `${start}${content}\n${end}`),
  );
}
