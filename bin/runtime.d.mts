/** The part of runtime.mjs that TypeScript files import. */
export const v8Flags: readonly string[];
