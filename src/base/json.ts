/**
 * Parses JSON from clients and from objects that clients can write. `JSON.parse` has no limits of its own, and needs
 * more than a hundred times the size of a text that consists of brackets.
 */

export type JsonLimits = {
  /** How many arrays and objects may be inside each other. */
  readonly maxDepth: number;
  /** The number of array items and object fields in the whole text. An empty array or object counts as one. */
  readonly maxValues: number;
  /**
   * The number of different pairs of field names that follow each other. An object takes ten times as long to build if
   * no earlier one had the same fields in the same order.
   */
  readonly maxNamePairs?: number;
};

const [quote, comma, colon, backslash] = [0x22, 0x2c, 0x3a, 0x5c];
const [openingBracket, closingBracket, openingBrace, closingBrace] = [0x5b, 0x5d, 0x7b, 0x7d];

/** Throws a `SyntaxError` if the text is not JSON or exceeds the limits. The caller must limit the size. */
export function parseJsonWithin(text: string, { maxDepth, maxValues, maxNamePairs }: JsonLimits): unknown {
  const pairs = new Set<string>();
  let [depth, values, fields, stringAt, previous] = [0, 0, 0, 0, ''];
  for (let at = 0; at < text.length; at++) {
    const code = text.charCodeAt(at);
    if (code === quote) {
      stringAt = at;
      at = endOfString(text, at);
    } else if (code === closingBracket || code === closingBrace) depth -= 1;
    else if (code === comma || code === openingBracket || code === openingBrace) {
      if (code !== comma && ++depth > maxDepth) throw new SyntaxError(`more than ${maxDepth} levels are nested`);
      if (++values > maxValues) throw new SyntaxError(`there are more than ${maxValues} values`);
    } else if (code === colon && maxNamePairs !== undefined) {
      if (++fields > values) break; // This is not JSON, as the parser will say.
      const name = text.slice(stringAt, at);
      if (pairs.add(previous + name).size > maxNamePairs) throw new SyntaxError('the objects differ too much');
      // A second colon after one string would otherwise take the same long text again.
      previous = name;
      stringAt = at;
    }
  }
  return JSON.parse(text);
}

/** Returns the position of the quote that ends the string at `from`. */
function endOfString(text: string, from: number): number {
  let at = from + 1;
  while (at < text.length && text.charCodeAt(at) !== quote) at += text.charCodeAt(at) === backslash ? 2 : 1;
  return at;
}
