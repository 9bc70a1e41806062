/**
 * Tests that the advice of `status` works. A test causes a problem, and then calls one of these functions with the code
 * as a literal. test/api/admin/issue-codes.test.ts looks for these calls, and fails if a code has none.
 */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { expect } from 'vitest';
import type { Advice } from '../../src/cli/server/doctor/recovery-advice.ts';
import type { IssueCode } from '../../src/contracts/admin/issue-codes.ts';
import type { Issue } from '../../src/contracts/admin/issues.ts';
import type { CatalogFinding } from '../../src/store/offline/examine-catalog.ts';
import { runWithText } from './run-command.ts';
import { wordsOf } from './shell-words.ts';

type Environment = Readonly<Record<string, string | undefined>>;
/** The data directory of a running server or edge, or the variables of a shell in which `copyset` finds it. */
type Shell = string | Environment;
/** `remedyByHand` needs no commands, so it can also ask a store in memory. */
type Source = Shell | (() => Promise<{ readonly issues?: readonly Issue[] }>);

type Following = {
  /** Selects the first command that contains this text, or one for each text. The default is the first command. */
  readonly choose?: string | readonly string[];
  /** The values of the placeholders, such as `{ PATH: '/mnt/new' }`. */
  readonly fill?: Readonly<Record<string, string>>;
  /** Where to run a command that names a node or a site, by that name. Other commands run where `status` ran. */
  readonly places?: Readonly<Record<string, Shell>>;
  /** What the message tells the operator to do before or after the command, such as putting in a new disk. */
  readonly before?: () => unknown;
  readonly after?: (printed: string) => unknown;
  /** What to answer if the command asks a question. */
  readonly answer?: string;
  readonly timeoutMs?: number;
};

const run = promisify(execFile);
const defaultTimeoutMs = 60_000;

/**
 * Waits until `status` reports the code, runs the command exactly as `status` prints it, and waits until the code is
 * gone. Resolves with the issue and with what the command printed.
 */
export async function followAdvice(code: IssueCode, shell: Shell, following: Following = {}) {
  const { choose = '', places = {}, answer, timeoutMs } = following;
  const found = await untilReported(code, shell, timeoutMs);
  const steps = await Promise.all([choose].flat().map((text) => readCommand(found, text, { shell, places })));
  await following.before?.();
  let printed = '';
  for (const step of steps)
    printed += await paste({ ...step, ...(answer && { answer: async () => answer }) }, following.fill);
  await following.after?.(printed);
  await untilEnded(code, shell, timeoutMs);
  return { ...found, printed };
}

/** For a remedy that is not a command: waits for the code, calls `remedy`, and waits until the code is gone. */
export async function remedyByHand(code: IssueCode, source: Source, remedy: () => unknown, timeoutMs?: number) {
  const found = await untilReported(code, source, timeoutMs);
  await remedy();
  await untilEnded(code, source, timeoutMs);
  return found;
}

/** Expects `catalog recover` to find this state in the data directory. Resolves with its steps. */
export async function expectDiagnosis(state: CatalogFinding['state'], directory: string, ...flags: string[]) {
  const { code, out, err } = await copysetIn({}, ['catalog', 'recover', '--dir', directory, ...flags]);
  const advice = JSON.parse(out || '{}') as Advice;
  expect(advice, out + err).toMatchObject({ state });
  expect(code).toBe(state === 'healthy' ? 0 : 3);
  expect(advice.steps[0]?.loses).toBeUndefined();
  return advice.steps;
}

/** Pastes the command that `catalog recover` prints for this state, and agrees if that command asks. */
export async function followDiagnosis(state: CatalogFinding['state'], directory: string, fill?: Following['fill']) {
  await expectDiagnosis(state, directory);
  const { out } = await copysetIn({}, ['catalog', 'recover', '--dir', directory], true);
  const line = /^ {2}(copyset .*)$/m.exec(out)?.[1] ?? expect.unreachable(out);
  return paste({ line, variables: {}, answer: async () => 'yes' }, fill);
}

/** Resolves with the first issue that has the code. */
export async function untilReported(code: IssueCode, source: Source, timeout = defaultTimeoutMs): Promise<Issue> {
  let issues: readonly Issue[] = [];
  const read = async () => {
    issues = await issuesAt(source);
    return issues.map((each) => each.code);
  };
  await expect.poll(read, { timeout, interval: 100 }).toContain(code);
  return issues.find((each) => each.code === code) as Issue;
}

async function untilEnded(code: IssueCode, source: Source, timeout = defaultTimeoutMs): Promise<void> {
  const read = async () => (await issuesAt(source)).filter((each) => each.code === code).map(({ message }) => message);
  await expect.poll(read, { timeout, interval: 100 }).toEqual([]);
}

async function issuesAt(source: Source): Promise<readonly Issue[]> {
  if (typeof source === 'function') return (await source()).issues ?? [];
  const { out, err } = await copysetIn(source, ['status', '--json']);
  const { issues } = JSON.parse(out || '{}') as { issues?: Issue[] };
  if (issues === undefined) throw new Error(`status failed: ${out}${err}`);
  return issues;
}

/** A command line, and the variables of the shell into which it is pasted. */
type Step = { readonly line: string; readonly variables: Environment; readonly answer?: () => Promise<string> };

/**
 * Copies a command from the text of `status`. If `status` needed --dir, the shell has no variables, so the printed
 * command must name the store itself.
 */
async function readCommand(found: Issue, text: string, where: { shell: Shell; places: Record<string, Shell> }) {
  const { shell, places } = where;
  const remedy = found.commands.find(({ line }) => line.includes(text));
  if (remedy === undefined) throw new Error(`${found.code} offers no command with "${text}": ${found.message}`);
  const [flags, variables] = typeof shell === 'string' ? [['--dir', shell], {}] : [[], shell];
  const { out } = await copysetIn(variables, ['status', ...flags], true);
  const spans = [...out.matchAll(/`([^`]*)`/g)].map(([, span = '']) => span);
  const line = spans.find((span) => span.startsWith(`${remedy.line} --dir `)) ?? remedy.line;
  expect(spans, out).toContain(line);
  const elsewhere = places[remedy.node ?? remedy.site ?? ''];
  return { line, variables: line === remedy.line ? variablesOf(elsewhere ?? shell) : variables };
}

/** `copyset` runs in this process, which saves its start. */
async function paste({ line, variables, answer }: Step, fill: Following['fill'] = {}): Promise<string> {
  const filled = line.replace(/(?<=[ /])[A-Z_]{3,}(?=$|[ /])/g, (word) => fill[word] ?? word);
  const [program = '', ...args] = wordsOf(filled);
  if (program !== 'copyset') return (await run(program, args, { env: { ...process.env, ...variables } })).stdout;
  const { code, out, err } = await copysetIn(variables, args, true, answer);
  expect(code, `${filled}\n${out}${err}`).toBe(0);
  return out + err;
}

function copysetIn(shell: Shell, args: readonly string[], isTerminal = false, answer?: Step['answer']) {
  const withoutKey = { AWS_ACCESS_KEY_ID: undefined, AWS_SECRET_ACCESS_KEY: undefined };
  return runWithText(args, { ...withoutKey, ...variablesOf(shell) }, isTerminal, answer);
}

function variablesOf(shell: Shell): Environment {
  return typeof shell === 'string' ? { COPYSET_DIR: shell } : shell;
}
