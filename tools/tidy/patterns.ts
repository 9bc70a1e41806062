/**
 * A regular expression that backtracks lets a few kilobytes hold a thread for seconds, so every one in the product must
 * take linear time. recheck proves that where it can. It attacks a pattern with a lookaround or a large count with a
 * fuzzer instead, which proves nothing. It judges one search, and not the repeated searches of the flag `g`.
 */
import { mkdir, readFile, rename, writeFile } from 'node:fs/promises';
import { dirname } from 'node:path';
import type { CallExpression, NewExpression } from 'oxc-parser';
import type { Parameters } from 'recheck';
import recheckPackage from 'recheck/package.json' with { type: 'json' };
import { isTestCode, isWithin, productPath, type Source, type Violation } from './source.ts';

type Pattern = {
  readonly line: number;
  readonly text: string;
  /** Undefined if the pattern is computed. */
  readonly regex?: { readonly pattern: string; readonly flags: string };
};

/** Every limit counts steps instead of time, so that a busy machine gets the same verdicts. */
const parameters: Parameters = {
  timeout: null,
  seedingTimeout: null,
  incubationTimeout: null,
  attackTimeout: null,
  recallTimeout: -1,
  randomSeed: 0,
  maxAttackStringSize: 32_768,
  attackLimit: 10_000_000,
};

const linear = 'linear';
/** A comment that begins with this text and gives a reason excuses the patterns that begin on the next line. */
const excuse = ' Harmless pattern: ';

/** Judging all patterns takes more than half a minute, so the verdicts are kept in `verdictsFile`. */
export async function slowPatterns(sources: readonly Source[], verdictsFile: string): Promise<Violation[]> {
  const files = sources.filter(isShipped).map((source) => ({ source, patterns: patternsIn(source) }));
  const all = files.flatMap(({ patterns }) => patterns);
  const verdicts = await verdictsOf(all, verdictsFile);
  return files.flatMap(({ source: { path, comments, lineOf }, patterns }) => {
    const suspects = patterns.filter(({ text }) => verdicts[text] !== linear);
    const excusedLines = comments.filter(({ value }) => value.startsWith(excuse)).map(({ end }) => lineOf(end) + 1);
    const unexcused = suspects
      .filter(({ line }) => !excusedLines.includes(line))
      .map(({ line, text }) => {
        const verdict = verdicts[text] ?? 'has a computed pattern, which cannot be checked';
        return { path, line, message: `${text} ${verdict}: rewrite it, or put "//${excuse}REASON" above it` };
      });
    const stale = excusedLines
      .filter((line) => !suspects.some((each) => each.line === line))
      .map((line) => ({ path, line: line - 1, message: 'no pattern on the next line needs this excuse: remove it' }));
    return [...unexcused, ...stale];
  });
}

function isShipped({ path }: Source): boolean {
  return !isTestCode(path) && (productPath(path) !== undefined || isWithin(path, ['bin', 'deploy/helm']));
}

function patternsIn({ lineOf, visit }: Source): Pattern[] {
  const patterns: Pattern[] = [];
  const addComputed = ({ callee, start }: CallExpression | NewExpression) => {
    if (callee.type === 'Identifier' && callee.name === 'RegExp')
      patterns.push({ line: lineOf(start), text: 'RegExp' });
  };
  visit({
    Literal: (node) => {
      if ('regex' in node) patterns.push({ line: lineOf(node.start), text: String(node.raw), regex: node.regex });
    },
    CallExpression: addComputed,
    NewExpression: addComputed,
  });
  return patterns;
}

/** Returns the verdict on each literal, by its text. */
async function verdictsOf(patterns: readonly Pattern[], file: string): Promise<Record<string, string>> {
  const checker = JSON.stringify([recheckPackage.version, parameters]);
  const kept = JSON.parse(await readFile(file, 'utf8').catch(() => '{}')) as Record<string, Record<string, string>>;
  const verdicts = { ...kept[checker] };
  for (const { text, regex } of patterns) if (regex !== undefined) verdicts[text] ??= await judge(regex);
  await mkdir(dirname(file), { recursive: true });
  await writeFile(`${file}.${process.pid}`, JSON.stringify({ [checker]: verdicts }));
  await rename(`${file}.${process.pid}`, file);
  return verdicts;
}

async function judge({ pattern, flags }: NonNullable<Pattern['regex']>): Promise<string> {
  // By default, recheck prefers Java wherever it is installed. It has no program of its own for Linux on ARM.
  process.env.RECHECK_BACKEND ??= process.platform === 'linux' && process.arch !== 'x64' ? 'pure' : 'native';
  const { check } = await import('recheck');
  const result = await check(pattern, flags, parameters);
  if (result.status === 'safe') return linear;
  if (result.status === 'unknown') return `cannot be decided (${result.error.kind})`;
  return `takes ${result.complexity.summary} time for ${result.attack.pattern}`;
}
