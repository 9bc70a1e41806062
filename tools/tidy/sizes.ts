/**
 * Limits for the size of files, lines, functions and parameter lists. Lines of data do not count, so that nobody packs
 * fields into one line to satisfy a limit.
 */
import { isTestCode, type Rule, type Source, type Violation } from './source.ts';

const maxColumns = 120;
const maxFileLines = 600;
const maxFunctionLines = 70;
const maxPositional = 4;

type Span = { readonly start: number; readonly end: number };
type FunctionShape = Span & { readonly params: readonly { readonly type: string }[] };

export const sizes: Rule = (sources) =>
  sources.flatMap((source) => [...fileSize(source), ...lineWidths(source), ...functionSizes(source)]);

function fileSize(source: Source): Violation[] {
  if (source.lines.length <= maxFileLines) return [];
  const lines = countCodeLines(source, 1, source.lines.length);
  if (lines <= maxFileLines) return [];
  return [
    { path: source.path, line: 1, message: `${lines} lines, at most ${maxFileLines}: split it by responsibility` },
  ];
}

/**
 * Counts the lines from `first` to `last`, without those inside object literals, arrays and type declarations. The
 * body of a function counts even if the function is a field of an object.
 */
function countCodeLines({ lines, lineOf, visit }: Source, first: number, last: number): number {
  const isCode = lines.map(() => true);
  const markInside = (value: boolean) => (node: Span) => {
    isCode.fill(value, lineOf(node.start), lineOf(node.end) - 1);
  };
  // Outer nodes are visited first, so the innermost node decides.
  visit({
    ObjectExpression: markInside(false),
    ArrayExpression: markInside(false),
    TSTypeLiteral: markInside(false),
    TSTypeAliasDeclaration: markInside(false),
    TSInterfaceBody: markInside(false),
    FunctionExpression: markInside(true),
    ArrowFunctionExpression: markInside(true),
  });
  return isCode.slice(first - 1, last).filter(Boolean).length;
}

function lineWidths({ path, lines }: Source): Violation[] {
  return lines.flatMap((text, at) =>
    text.length <= maxColumns ? [] : [{ path, line: at + 1, message: `${text.length} columns, at most ${maxColumns}` }],
  );
}

function functionSizes(source: Source): Violation[] {
  const functions: FunctionShape[] = [];
  const registrations: number[] = [];
  source.visit({
    FunctionDeclaration: (node) => void functions.push(node),
    FunctionExpression: (node) => void functions.push(node),
    ArrowFunctionExpression: (node) => void functions.push(node),
    CallExpression: ({ callee, start }) => {
      if (callee.type === 'Identifier' && ['describe', 'test', 'it'].includes(callee.name)) registrations.push(start);
    },
  });
  const suites = isTestCode(source.path) ? registrations : [];
  return functions
    .filter(({ start, end }) => !suites.some((at) => start < at && at < end))
    .flatMap((shape) => [...tooLong(source, shape), ...tooManyParameters(source, shape)]);
}

function tooLong(source: Source, { start, end }: Span): Violation[] {
  const { path, lineOf } = source;
  const line = lineOf(start);
  if (lineOf(end) - line < maxFunctionLines) return [];
  const lines = countCodeLines(source, line, lineOf(end));
  if (lines <= maxFunctionLines) return [];
  return [{ path, line, message: `a function of ${lines} lines, at most ${maxFunctionLines}: split it into steps` }];
}

/** A last parameter with options does not count. Tests may have more parameters, for tables of cases. */
function tooManyParameters({ path, lineOf }: Source, { start, params }: FunctionShape): Violation[] {
  const last = params.at(-1) as { readonly type: string; readonly name?: string } | undefined;
  const endsWithOptions =
    last?.type === 'ObjectPattern' || last?.type === 'AssignmentPattern' || last?.name === 'options';
  if (isTestCode(path) || params.length <= maxPositional + (endsWithOptions ? 1 : 0)) return [];
  const message = `${params.length} parameters: at most ${maxPositional}, then one options object`;
  return [{ path, line: lineOf(start), message }];
}
