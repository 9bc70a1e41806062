/** Makes loading the optional package koffi fail, like on a machine without it. */
import { registerHooks } from 'node:module';

registerHooks({
  resolve(specifier, context, next) {
    if (specifier === 'koffi') throw new Error(`${specifier} is kept away by the test`);
    return next(specifier, context);
  },
});
