/**
 * Redirects imports of Node's modules and of packages to simulated ones. This applies to all code that is loaded
 * afterwards, including packages, but not to the platform in this folder, which gets the originals. Its tests get the
 * simulated ones.
 */
import { isBuiltin, Module, registerHooks } from 'node:module';

const scheme = 'simulated:';
const platformUrl = new URL('.', import.meta.url).href;
const getOriginal = process.getBuiltinModule.bind(process);
const replacements = new Map<string, object>();

const fullName = (specifier: string): string =>
  !specifier.startsWith('node:') && isBuiltin(specifier) ? `node:${specifier}` : specifier;

const isPlatform = (url: string): boolean =>
  url.startsWith(platformUrl) && !url.slice(platformUrl.length).includes('.test.');

/**
 * A module of Node keeps the exports that are not given. A package has only those that are given. `NAME?QUERY` replaces
 * a module only for a file that was imported with the same query.
 */
export function replaceModule(specifier: string, exports: object): void {
  if (replacements.size === 0) installHooks();
  const name = fullName(specifier);
  const earlier = replacements.get(name) ?? getOriginal(name) ?? {};
  const properties = Object.getOwnPropertyDescriptors(earlier);
  replacements.set(name, Object.create(null, { ...properties, ...Object.getOwnPropertyDescriptors({ ...exports }) }));
}

function sourceOf(name: string): string {
  const names = Object.keys(replacements.get(name) ?? {}).filter((key) => key !== 'default');
  return [
    `const all = globalThis[Symbol.for('${scheme}')].get('${name}');`,
    'export default all.default ?? all;',
    ...names.map((key, index) => `const e${index} = all['${key}']; export { e${index} as '${key}' };`),
  ].join('\n');
}

function installHooks(): void {
  Reflect.set(globalThis, Symbol.for(scheme), replacements);
  const requireOriginal: (id: string) => unknown = Reflect.get(Module.prototype, 'require');
  Module.prototype.require = function (this: Module, id: string) {
    return replacements.get(fullName(id)) ?? requireOriginal.call(this, id);
  };
  process.getBuiltinModule = (id: string) => replacements.get(fullName(id)) ?? getOriginal(id);
  registerHooks({
    resolve(specifier, context, next) {
      const { parentURL = '' } = context;
      // Node's own search takes much longer, and our files name each other exactly.
      if (specifier.startsWith('.') && specifier.endsWith('.ts')) {
        return { url: new URL(specifier, parentURL).href, format: 'module-typescript', shortCircuit: true };
      }
      const own = specifier + (/\?.*/.exec(parentURL)?.[0] ?? '');
      const name = replacements.has(own) ? own : fullName(specifier);
      if (!replacements.has(name) || isPlatform(parentURL)) return next(specifier, context);
      return { url: scheme + name, shortCircuit: true };
    },
    // With a hook, Node reads modules synchronously, so `import()` ends within the event in which it began.
    load(url, context, next) {
      if (!url.startsWith(scheme)) return next(url, context);
      return { format: 'module', source: sourceOf(url.slice(scheme.length)), shortCircuit: true };
    },
  });
}
