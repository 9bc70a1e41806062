/** Source files as syntax trees. They are parsed by oxc, because TypeScript 7 has no parser for other programs. */
import { posix } from 'node:path';
import { type Comment, parseSync, Visitor, type VisitorObject } from 'oxc-parser';

type Import = {
  /** As written in the source: `./x.ts`, `node:fs`, `commander`. */
  readonly specifier: string;
  /** Relative to the project; undefined for a package. */
  readonly file: string | undefined;
  readonly typeOnly: boolean;
  readonly line: number;
};

export type Source = {
  /** Relative to the project, with `/`. */
  readonly path: string;
  readonly lines: readonly string[];
  readonly comments: readonly Comment[];
  /** Includes dynamic imports and re-exports. */
  readonly imports: readonly Import[];
  readonly lineOf: (offset: number) => number;
  readonly visit: (handlers: VisitorObject) => void;
};

export type Violation = { readonly path: string; readonly line: number; readonly message: string };
export type Rule = (sources: readonly Source[]) => Violation[];

export function parseSource(path: string, text: string): Source {
  // Reading `program` builds the syntax tree, which is slow. The rules about imports do not need it.
  const parsed = parseSync(path, text);
  const { comments, module } = parsed;
  const lineOf = (offset: number) => text.slice(0, offset).split('\n').length;
  const importOf = (specifier: string, start: number, typeOnly: boolean): Import => {
    return { specifier, file: resolveFile(path, specifier), typeOnly, line: lineOf(start) };
  };
  const imports = [
    ...module.staticImports.map(({ moduleRequest, entries, start }) =>
      importOf(moduleRequest.value, start, entries.length > 0 && entries.every((entry) => entry.isType)),
    ),
    ...module.staticExports
      .flatMap(({ entries }) => entries)
      .flatMap(({ moduleRequest, start, isType }) =>
        moduleRequest ? importOf(moduleRequest.value, start, isType) : [],
      ),
    // The text of a dynamic import includes its quotes.
    ...module.dynamicImports.map(({ moduleRequest: { start, end } }) =>
      importOf(text.slice(start + 1, end - 1), start, false),
    ),
  ];
  return {
    path,
    lines: text.replace(/\n$/, '').split('\n'),
    comments,
    imports,
    lineOf,
    visit: (handlers) => new Visitor(handlers).visit(parsed.program),
  };
}

function resolveFile(from: string, specifier: string): string | undefined {
  return specifier.startsWith('.') ? posix.join(posix.dirname(from), specifier) : undefined;
}

/** Tests are exempt from some rules. */
export function isTestCode(path: string): boolean {
  return /\.(test|conformance)\.ts$/.test(path);
}

/** `src/store/kv/x.ts` -> `store/kv/x.ts`; `planner/x.ts` stays; undefined outside the product. */
export function productPath(path: string): string | undefined {
  if (isWithin(path, ['planner', 'console'])) return path;
  return path.startsWith('src/') ? path.slice('src/'.length) : undefined;
}

/** Whether the path is one of `places` or below one of them. */
export function isWithin(path: string, places: readonly string[]): boolean {
  return places.some((each) => path === each || path.startsWith(`${each}/`));
}
