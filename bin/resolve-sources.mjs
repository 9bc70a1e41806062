/**
 * Shortens the start of a program that runs from the TypeScript sources. Node looks for symbolic links and for a
 * package.json at each of their thousands of imports, which takes a third of the time to load a server. Our relative
 * imports name their files exactly, so they need neither search.
 */
import { registerHooks } from 'node:module';

registerHooks({
  resolve(specifier, context, next) {
    if (!specifier.startsWith('.') || !specifier.endsWith('.ts')) return next(specifier, context);
    return { url: new URL(specifier, context.parentURL).href, format: 'module-typescript', shortCircuit: true };
  },
});
