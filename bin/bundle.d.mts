/** The part of bundle.mjs that TypeScript files import. */
export function stampOf(path: string): { readonly text: string; readonly changedAtMs: number };
export function replaceFile(path: string, content: string | Uint8Array): void;
