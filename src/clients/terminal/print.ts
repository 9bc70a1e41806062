/**
 * Prints tables on a terminal, and JSON lines in pipes and with `--json`. Keys and file names are untrusted input, so
 * their control characters are escaped before they reach the terminal.
 */
import type { Terminal } from './terminal.ts';

export type Output = {
  /** Whether the output consists of JSON lines instead of text and tables. */
  readonly lines: boolean;
  value(value: unknown, asText: () => string): void;
  /** Works like `value` for each of them, but writes only once. */
  values<Value>(values: readonly Value[], asText: (value: Value) => string): void;
  rows<Row>(rows: readonly Row[], columns: readonly Column<Row>[]): void;
  /** Prints one line on stderr, in place of the progress line. */
  note(text: string): void;
  /** Replaces the progress line on stderr, if that is a terminal. An empty text removes the line. */
  progress(text: string): void;
};

const clearLine = '\r\x1b[K';

export function createOutput(terminal: Terminal, json: boolean): Output {
  const { out } = escapingTerminal(terminal);
  const lines = json || !terminal.outIsTerminal;
  const values: Output['values'] = (all, asText) => {
    if (all.length > 0) out(all.map((value) => (lines ? `${JSON.stringify(value)}\n` : asText(value))).join(''));
  };
  return {
    lines,
    value: (value, asText) => values([value], () => asText()),
    values,
    rows: (rows, columns) => (lines ? values(rows, String) : out(printTable(columns, rows))),
    note: (text) => terminal.err(`${terminal.errIsTerminal ? clearLine : ''}${printLine(text)}\n`),
    progress: (text) => (terminal.errIsTerminal ? terminal.err(clearLine + printLine(text)) : undefined),
  };
}

/** Returns a terminal that shows all control characters of a text as escapes, except line ends. */
export function escapingTerminal(terminal: Terminal): Terminal {
  const escaped = (text: string) => text.split('\n').map(printLine).join('\n');
  return { ...terminal, out: (text) => terminal.out(escaped(text)), err: (text) => terminal.err(escaped(text)) };
}

/**
 * Makes a text safe to print as one line. Control characters and characters that reverse the writing direction become
 * escapes such as `\u001b`. JSON uses the same escapes, so a JSON line still parses to the same value.
 */
export function printLine(text: string): string {
  return text.replace(
    /[\p{Cc}\u202a-\u202e\u2066-\u2069]/gu,
    (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`,
  );
}

export type Column<Row> = { readonly head: string; readonly cell: (row: Row) => string; readonly right?: boolean };

export function printTable<Row>(columns: readonly Column<Row>[], rows: readonly Row[]): string {
  const cellsOf = (row: Row) => columns.map(({ cell }) => printLine(cell(row)));
  const cells = [columns.map(({ head }) => head), ...rows.map(cellsOf)];
  const widths = columns.map((_, at) => Math.max(...cells.map((line) => line[at]?.length ?? 0)));
  const pad = (text: string, at: number) =>
    columns[at]?.right ? text.padStart(widths[at] ?? 0) : text.padEnd(widths[at] ?? 0);
  return cells.map((line) => `${line.map(pad).join('  ').trimEnd()}\n`).join('');
}

/** Formats a size with just enough digits to compare it with others, such as `3.4 GiB` or `34 GiB`. */
export function printBytes(bytes: number): string {
  const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB'];
  let value = bytes;
  let at = 0;
  for (; value >= 1024 && at < units.length - 1; at++) value /= 1024;
  return `${at === 0 || value >= 10 ? Math.round(value) : value.toFixed(1)} ${units[at]}`;
}

/** Formats a count with thousands separators, such as `1,234,567`. */
export function printCount(count: number): string {
  return count.toLocaleString('en-US');
}

/** Formats a duration, such as `4 s`, `3 min`, `2 h 5 min` or `3 d 4 h`. */
export function printDuration(ms: number): string {
  const seconds = Math.max(0, Math.round(ms / 1000));
  if (seconds < 60) return `${seconds} s`;
  const minutes = Math.round(seconds / 60);
  if (minutes < 60) return `${minutes} min`;
  const hours = Math.floor(minutes / 60);
  return hours < 24 ? `${hours} h ${minutes % 60} min` : `${Math.floor(hours / 24)} d ${hours % 24} h`;
}
