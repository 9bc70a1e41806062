/** The part of runtime.mjs that TypeScript files import. */
export const safetyFlags: readonly string[];
