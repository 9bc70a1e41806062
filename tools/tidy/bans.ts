/**
 * Calls and statements that are not allowed, with what to use instead. Most of them would make a seeded simulation
 * unpredictable. Default exports, `any`, enums and others are rejected by Biome and the compiler.
 */
import { clockFiles, environmentFolders, ioFolders, nodeInternalsFolder, versionEncoders } from '../folder-rules.ts';
import { isTestCode, isWithin, productPath, type Rule, type Source, type Violation } from './source.ts';

type Ban = {
  readonly uses: readonly string[];
  readonly instead: string;
  readonly allowedIn: readonly string[];
  /** Applies to tests, too. */
  readonly everywhere?: boolean;
};

const bans: readonly Ban[] = [
  { uses: ['Date.now', 'new Date()'], instead: 'Clock.wallMs() of base/clock.ts', allowedIn: clockFiles },
  { uses: ['performance.now'], instead: 'Clock.monotonicMs() of base/clock.ts', allowedIn: clockFiles },
  {
    uses: ['setTimeout()', 'setInterval()', 'setImmediate()', 'AbortSignal.timeout'],
    instead: 'Clock.sleep() or deadline() of base/clock.ts',
    allowedIn: clockFiles,
  },
  {
    uses: ['Math.random', 'crypto.randomUUID', 'crypto.getRandomValues'],
    instead: 'Random of base/random.ts, seeded in tests',
    allowedIn: clockFiles,
    everywhere: true,
  },
  { uses: ['versionCodec.encode'], instead: 'planVersions() of store/catalog', allowedIn: versionEncoders },
  {
    uses: ['planUsage()', 'tombstonePut()', 'eventPuts()'],
    instead: 'planVersions() of store/catalog',
    allowedIn: ['store/catalog'],
  },
  { uses: ['process.env'], instead: 'an option; config/ reads the environment', allowedIn: environmentFolders },
  {
    uses: ['new Error()', 'new Error(...)', 'new TypeError(...)', 'new RangeError(...)'],
    instead: 'CopysetError with a code of base/errors.ts',
    allowedIn: [],
  },
];

export const bannedUses: Rule = (sources) =>
  sources.flatMap((source) => [...bannedCalls(source), ...nodeImports(source), ...privateUses(source)]);

function bannedCalls(source: Source): Violation[] {
  const path = productPath(source.path);
  if (path === undefined) return [];
  const active = bans.filter((ban) => !isWithin(path, ban.allowedIn) && (ban.everywhere || !isTestCode(source.path)));
  return usesOf(source).flatMap(({ use, line }) => {
    const ban = active.find((each) => each.uses.includes(use));
    return ban === undefined ? [] : [{ path: source.path, line, message: `${use}: use ${ban.instead}` }];
  });
}

/** Finds `a.b`, `f()`, `new X()` and `new X(...)` where the first part is a plain name. */
function usesOf({ visit, lineOf }: Source): { use: string; line: number }[] {
  const found: { use: string; line: number }[] = [];
  const add = (use: string, start: number) => void found.push({ use, line: lineOf(start) });
  visit({
    MemberExpression: ({ object, property, start }) => {
      if (object.type === 'Identifier' && property.type === 'Identifier') add(`${object.name}.${property.name}`, start);
    },
    CallExpression: ({ callee, start }) => {
      if (callee.type === 'Identifier') add(`${callee.name}()`, start);
    },
    NewExpression: ({ callee, arguments: given, start }) => {
      if (callee.type === 'Identifier') add(`new ${callee.name}(${given.length === 0 ? '' : '...'})`, start);
    },
  });
  return found;
}

function nodeImports({ path, imports }: Source): Violation[] {
  const relativePath = productPath(path);
  if (relativePath === undefined || isTestCode(path) || isWithin(relativePath, ioFolders)) return [];
  return imports
    .filter(({ specifier, typeOnly }) => specifier.startsWith('node:') && !typeOnly)
    .map(({ specifier, line }) => ({
      path,
      line,
      message: `${specifier}: use a contract (Disk, Clock, ...), or add the folder to tools/folder-rules.ts`,
    }));
}

/** Node's private members begin with an underscore. `_initialize` is no such member; WebAssembly modules export it. */
const privateName = /^_(?!initialize$)[A-Za-z]+$/;
const privateModule = /^(node:)?(_|internal\/)/;
/** These methods of `EventEmitter` and `Reflect` take the name of an event or a member. */
const methodsWithNames = ['on', 'once', 'addListener', 'prependListener', 'emit', 'get', 'set'];
const privateCalls = ['process.binding', 'internalBinding()', 'Object.getOwnPropertySymbols', 'Reflect.ownKeys'];

/** A new release of Node may change its private interfaces, so one folder uses and tests them. */
function privateUses(source: Source): Violation[] {
  const { path, imports, lineOf, visit } = source;
  const relativePath = productPath(path);
  if (relativePath === undefined || isTestCode(path) || isWithin(relativePath, [nodeInternalsFolder])) return [];
  const found = usesOf(source).filter(({ use }) => privateCalls.includes(use));
  for (const { specifier, line } of imports) if (privateModule.test(specifier)) found.push({ use: specifier, line });
  const check = (node: { readonly start: number; readonly name?: unknown; readonly value?: unknown }) => {
    const name = node.name ?? node.value;
    if (typeof name === 'string' && privateName.test(name)) found.push({ use: name, line: lineOf(node.start) });
  };
  visit({
    MemberExpression: ({ property }) => check(property),
    ObjectPattern: ({ properties }) => {
      for (const property of properties) if (property.type === 'Property') check(property.key);
    },
    CallExpression: ({ callee, arguments: given }) => {
      if (callee.type !== 'MemberExpression' || callee.property.type !== 'Identifier') return;
      if (!methodsWithNames.includes(callee.property.name)) return;
      for (const argument of given) if (argument.type === 'Literal') check(argument);
    },
  });
  const advice = `private interfaces of Node are used only in ${nodeInternalsFolder}`;
  return found.map(({ use, line }) => ({ path, line, message: `${use}: ${advice}` }));
}

/** Unfinished work belongs in an issue. */
export const noLeftovers: Rule = (sources) =>
  sources.flatMap(({ path, comments, lineOf }) =>
    comments
      .filter(({ value }) => /\b(TODO|FIXME|XXX|HACK)\b/.test(value))
      .map(({ start }) => ({ path, line: lineOf(start), message: 'unfinished work: do it now, or write an issue' })),
  );

/** All importers would share the state, and tests could not reset it. */
export const noModuleState: Rule = (sources) =>
  sources
    .filter(({ path }) => productPath(path) !== undefined && !isTestCode(path))
    .flatMap(({ path, lines }) =>
      lines.flatMap((text, at) =>
        /^(export )?(let|var) /.test(text)
          ? [{ path, line: at + 1, message: 'module state: move it into a class or a closure' }]
          : [],
      ),
    );
