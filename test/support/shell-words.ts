/** The little that simulated machines have of a shell. */

const word = /(?:'[^']*'|"(?:\\.|[^"\\])*"|\\.|[^\s'"\\])+/g;
const quoted = /'([^']*)'|"((?:\\.|[^"\\])*)"|\\(.)/g;

function unquote(_all: string, single?: string, double?: string, escaped = ''): string {
  return single ?? double?.replace(/\\(["\\$`])/g, '$1') ?? escaped;
}

/** Splits the first command of a line into words. Throws if a real shell would do more than that with it. */
export function wordsOf(line: string): string[] {
  const words: string[] = [];
  for (const [text] of line.matchAll(word)) {
    if (text === '&&' || text.startsWith('#')) break;
    if (/[|&;<>()$`]/.test(text.replace(quoted, ''))) throw new Error(`A simulated machine cannot run \`${line}\`.`);
    words.push(text.replace(quoted, unquote));
  }
  return words;
}
