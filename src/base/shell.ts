/** Builds the commands that we print, so that each value reaches the program unchanged when a user pastes them. */

/** One value, or a list of further flags with their values, such as `['--dir', path]`. A list may be empty. */
type Value = string | number | readonly string[];

/**
 * A command line, or a part of one, as in: sh`copyset rm s3://${bucket}/${key} --force ${flags}`. Write the flags last.
 * The result must not be a value of another template, where it would become one word.
 */
export function sh(texts: TemplateStringsArray, ...values: readonly Value[]): string {
  let line = texts[0] ?? '';
  let hasDashedName = false;
  for (const [at, value] of values.entries()) {
    const after = texts[at + 1] ?? '';
    const beginsWord = line === '' || line.endsWith(' ');
    if (typeof value === 'object') {
      line = value.length === 0 ? line.trimEnd() : line + value.map(quote).join(' ');
    } else if (beginsWord && String(value).startsWith('-')) {
      // Quotes alone do not keep a program from reading the name as a flag. It needs `=` or `--` before it.
      if (wordsOf(line).at(-1)?.startsWith('--')) line = `${line.trimEnd()}=`;
      else hasDashedName = true;
      line += inQuotes(String(value));
    } else if (value !== '' || (beginsWord && /^(?: |$)/.test(after))) {
      line += quote(String(value));
    }
    line += after;
  }
  return hasDashedName ? withFlagsFirst(line) : line;
}

/** Like `sh`, but in backticks, for a command within a sentence. */
export function cmd(texts: TemplateStringsArray, ...values: readonly Value[]): string {
  return `\`${sh(texts, ...values)}\``;
}

/** Adds flags to a line. Both come from `sh`. Plain concatenation would be wrong for a line that has `--`. */
export function withFlags(line: string, ...flags: readonly (string | false | undefined)[]): string {
  const words = wordsOf(line);
  const end = words.includes('--') ? words.indexOf('--') : words.length;
  return words.toSpliced(end, 0, ...flags.filter((flag): flag is string => Boolean(flag))).join(' ');
}

/** Turns `rm '-x' --force` into `rm --force -- '-x'`. */
function withFlagsFirst(line: string): string {
  const words = wordsOf(line);
  const nameAt = words.findIndex((word) => /^\$?'-/.test(word));
  const flagsAt = words.findIndex((word, at) => at > nameAt && word.startsWith('-'));
  const flags = flagsAt < 0 ? [] : words.splice(flagsAt);
  return line.slice(0, line.length - line.trimStart().length) + words.toSpliced(nameAt, 0, ...flags, '--').join(' ');
}

/** The words of a line, still in their quotes. */
function wordsOf(line: string): string[] {
  return line.match(/(?:[^ '\\]|\\.|'[^']*')+/g) ?? [];
}

function quote(word: string): string {
  // zsh expands a word that begins with `=`.
  return /^[\w@%+:,./-][\w@%+=:,./-]*$/.test(word) ? word : inQuotes(word);
}

/**
 * Terminals and browsers change or hide control characters and unusual spaces, and a backtick would end the command
 * within its sentence. A word with such characters gets the form `$'…'` of POSIX, with octal escapes.
 */
function inQuotes(word: string): string {
  if (!/[\p{C}`]|[^\P{Z} ]| {2}/u.test(word)) return `'${word.replaceAll("'", `'\\''`)}'`;
  const octal = (byte: number) => `\\${byte.toString(8).padStart(3, '0')}`;
  const escaped = (character: string) => Array.from(new TextEncoder().encode(character), octal).join('');
  return `$'${word.replaceAll(/[\p{C}\p{Z}`'\\!]/gu, escaped)}'`;
}
