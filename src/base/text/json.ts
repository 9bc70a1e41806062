/**
 * Parses JSON from clients and from objects that clients can write. `JSON.parse` has no limits of its own, and needs
 * more than a hundred times the size of a text that consists of brackets.
 */
import { type Computation, computeAtOnce } from '../async/computation.ts';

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
  /** The most characters that may have to be parsed without a pause. See `parsingJson`. */
  readonly maxPieceLength?: number;
};

const [quote, comma, colon, backslash] = [0x22, 0x2c, 0x3a, 0x5c];
const [openingBracket, closingBracket, openingBrace, closingBrace] = [0x5b, 0x5d, 0x7b, 0x7d];
const pieceLength = 32 * 1024;

/** Throws a `SyntaxError` if the text is not JSON or exceeds the limits. The caller must limit the size. */
export function parseJsonWithin(text: string, limits: JsonLimits): unknown {
  return computeAtOnce(parsingJson(text, limits));
}

/** Works like `parseJsonWithin`. The arrays directly inside the outermost value are parsed in pieces. */
export function* parsingJson(text: string, limits: JsonLimits): Computation<unknown> {
  const scan = new Scan(text, limits);
  while (scan.advance()) yield;
  const { arrays } = scan;
  const parse = (piece: string): unknown => {
    if (piece.length <= (limits.maxPieceLength ?? piece.length)) return JSON.parse(piece);
    throw new SyntaxError(`a value is longer than ${limits.maxPieceLength} characters`);
  };
  if (arrays.every((cuts) => cuts.length <= 2)) return parse(text);
  // In the outline, each of these arrays contains only its number.
  let [outline, from] = ['', 0];
  const parsed: unknown[][] = [];
  for (const [start = 0, ...ends] of arrays) {
    const items: unknown[] = [];
    outline += `${text.slice(from, start + 1)}${parsed.push(items) - 1}`;
    from = start;
    for (const end of ends) {
      const piece = parse(`[${text.slice(from + 1, end)}]`) as unknown[];
      if (piece.length === 0 && ends.length > 1) throw new SyntaxError('an array has a comma too many');
      for (const item of piece) items.push(item);
      from = end;
      yield;
    }
  }
  const whole = parse(outline + text.slice(from)) as Record<string, unknown>;
  for (const [name, value] of Object.entries(whole)) if (Array.isArray(value)) whole[name] = parsed[value[0]];
  return whole;
}

/** Checks the limits, and finds the places where the text can be cut. */
class Scan {
  /** For each array at depth 2, the positions of its two brackets and of some commas between them. */
  readonly arrays: number[][] = [];
  readonly #text: string;
  readonly #limits: JsonLimits;
  readonly #pairs = new Set<string>();
  #cuts: number[] | undefined;
  #at = 0;
  #depth = 0;
  #values = 0;
  #fields = 0;
  #isInString = false;
  #stringAt = 0;
  #previousName = '';

  constructor(text: string, limits: JsonLimits) {
    this.#text = text;
    this.#limits = limits;
  }

  /** Scans one piece, and returns whether there is more. */
  advance(): boolean {
    const text = this.#text;
    let at = this.#at;
    for (const end = Math.min(text.length, at + pieceLength); at < end; at++) {
      const code = text.charCodeAt(at);
      if (!this.#isInString) this.#take(code, at);
      else if (code === backslash) at += 1;
      else if (code === quote) this.#isInString = false;
    }
    this.#at = at;
    return at < text.length;
  }

  #take(code: number, at: number): void {
    if (code === quote) {
      this.#isInString = true;
      this.#stringAt = at;
    } else if (code === colon) this.#takeName(at);
    else if (code === comma || code === openingBracket || code === openingBrace) this.#beginValue(code, at);
    else if (code === closingBracket || code === closingBrace) {
      if (--this.#depth === 1 && this.#cuts !== undefined) this.arrays.push([...this.#cuts, at]);
    }
  }

  #beginValue(code: number, at: number): void {
    const { maxDepth, maxValues } = this.#limits;
    if (code !== comma && ++this.#depth > maxDepth) throw new SyntaxError(`more than ${maxDepth} levels are nested`);
    if (++this.#values > maxValues) throw new SyntaxError(`there are more than ${maxValues} values`);
    if (this.#depth !== 2) return;
    if (code !== comma) this.#cuts = code === openingBracket ? [at] : undefined;
    else if (at - (this.#cuts?.at(-1) ?? at) >= pieceLength) this.#cuts?.push(at);
  }

  #takeName(at: number): void {
    const { maxNamePairs } = this.#limits;
    if (maxNamePairs === undefined) return;
    if (++this.#fields > this.#values) throw new SyntaxError(`the colon at position ${at} is not valid JSON`);
    const name = this.#text.slice(this.#stringAt, at);
    if (this.#pairs.add(this.#previousName + name).size > maxNamePairs)
      throw new SyntaxError('the objects differ too much');
    // A second colon after one string would otherwise take the same long text again.
    this.#previousName = name;
    this.#stringAt = at;
  }
}

/** Yields the JSON of an array in pieces. */
export function* arrayPieces(items: Iterable<object>): Generator<string> {
  let count = 0;
  yield '[';
  for (const item of items) yield (count++ === 0 ? '' : ',') + JSON.stringify(item);
  yield ']';
}

/** Yields in pieces the JSON of an object, followed by the array `name` as its last field. */
export function* objectPieces(fields: object, name: string, items: Iterable<object>): Generator<string> {
  const opening = JSON.stringify({ ...fields, [name]: undefined }).slice(0, -1);
  yield `${opening}${opening === '{' ? '' : ','}${JSON.stringify(name)}:`;
  yield* arrayPieces(items);
  yield '}';
}
