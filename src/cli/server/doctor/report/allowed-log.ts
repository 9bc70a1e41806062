/**
 * Summarizes a server's log for a report. The summary keeps only a line's time, level and error, and the fixed
 * beginning of its message. The audit log has no levels, and is left out.
 */
import { constants } from 'node:os';
import { errorCodes } from '../../../../base/errors.ts';
import { logLevels } from '../../../../base/observe/log.ts';
import type { ProgramText } from './program-text.ts';

type Fields = Readonly<Record<string, unknown>>;
type Summary = Fields & { readonly count: number; readonly first?: string | undefined };

const maxSummaries = 300;
const maxCauses = 3;
const codes = [...Object.keys(errorCodes), ...Object.keys(constants.errno)];
const classNames = ['TypeError', 'RangeError', 'SyntaxError', 'ReferenceError'];

/** Lines that look the same in the report are counted. Returns the most recent kinds, the newest at the end. */
export async function allowedLog(lines: AsyncIterable<string>, program: ProgramText): Promise<readonly Summary[]> {
  const summaries = new Map<string, Summary>();
  for await (const line of lines) {
    const fields = parse(line);
    const entry = entryOf(fields, program) ?? crashOf(line, program);
    if (entry === undefined) continue;
    const key = JSON.stringify(entry);
    const last = timeOf(fields.time);
    const { count = 0, first = last } = summaries.get(key) ?? {};
    summaries.delete(key);
    summaries.set(key, { ...entry, count: count + 1, first, last });
    if (summaries.size > maxSummaries) summaries.delete(summaries.keys().next().value as string);
  }
  return [...summaries.values()];
}

function parse(line: string): Fields {
  try {
    // Programs that collect logs may put a prefix before the line.
    return JSON.parse(line.slice(line.indexOf('{'))) ?? {};
  } catch {
    // The line is not from the logger.
    return {};
  }
}

function entryOf(fields: Fields, program: ProgramText): Fields | undefined {
  const level = logLevels.find((each) => each === fields.level);
  return level && { level, message: program.beginningOf(fields.message), error: allowedError(fields.error, program) };
}

/** Node prints the stack of an error that ends the process as plain lines. */
function crashOf(line: string, program: ProgramText): Fields | undefined {
  const [at] = program.placesIn(line);
  return at === undefined ? undefined : { at };
}

function timeOf(time: unknown): string | undefined {
  const ms = typeof time === 'string' ? Date.parse(time) : Number.NaN;
  return Number.isNaN(ms) ? undefined : new Date(ms).toISOString();
}

/** Takes an error, or its fields from the log. */
export function allowedError(error: unknown, program: ProgramText, causes = maxCauses): Fields | undefined {
  if (typeof error !== 'object' || error === null) return undefined;
  const { code, errno, name, message, stack, cause } = error as Fields;
  const places = program.placesIn(stack);
  return {
    code: codes.find((each) => each === code),
    errno: codes.find((each) => each === errno),
    name: classNames.find((each) => each === name),
    message: program.beginningOf(message),
    stack: places.length === 0 ? undefined : places,
    cause: causes === 0 ? undefined : allowedError(cause, program, causes - 1),
  };
}
