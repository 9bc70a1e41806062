import { ApiError } from '../../../api/request.ts';

/** The content of an object. `read` returns the bytes [from, to). */
export type Source = { readonly bytes: number; readonly read: (from: number, to: number) => Promise<ArrayBuffer> };

/** The error for content that has no preview, although its name promises one. */
export function unreadable(message: string): ApiError {
  return new ApiError(400, 'unreadable', message);
}

const maxCellLength = 200;

/** Shortens a value to one cell of a table. */
export function cellText(value: unknown): string {
  if (value instanceof Uint8Array) return `${value.length} bytes`;
  const simplify = (_: string, each: unknown) => {
    if (each instanceof Uint8Array) return cellText(each);
    if (typeof each === 'bigint') return Number.isSafeInteger(Number(each)) ? Number(each) : String(each);
    return Array.isArray(each) ? each.slice(0, maxCellLength) : each;
  };
  const text =
    typeof value === 'object' ? JSON.stringify(value, simplify) : String((value as string | number | undefined) ?? '');
  return text.length > maxCellLength ? `${text.slice(0, maxCellLength)}…` : text;
}
