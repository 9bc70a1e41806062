/** The addresses of folders and objects: in the console, in S3, and for people. */
import { useSearch } from 'wouter/use-browser-location';
import { printLine } from '../../../src/clients/terminal/print.ts';

/** Keys are in the query, because a browser would remove `.` and `..` from a path. */
type View = {
  readonly prefix?: string | undefined;
  /** The start of the names to list, after the prefix. */
  readonly search?: string | undefined;
  /** Any text includes the deleted objects. */
  readonly deleted?: string | undefined;
  readonly key?: string | undefined;
  readonly version?: string | undefined;
};

export function hrefOf(bucket: string, view: View = {}): string {
  const parameters = Object.entries(view).flatMap(([name, value]) =>
    value ? `${name}=${encodeURIComponent(value.toWellFormed()).replaceAll('%2F', '/')}` : [],
  );
  return `/objects/${encodeURIComponent(bucket)}${parameters.length === 0 ? '' : '?'}${parameters.join('&')}`;
}

/** The `useSearch` of wouter's main module decodes the query, so a key with `%` would be decoded twice. */
export function useView(): View {
  return Object.fromEntries(new URLSearchParams(useSearch()));
}

export function s3Url({ bucket, key }: { readonly bucket: string; readonly key: string }): string {
  return `s3://${bucket}/${key}`;
}

/** Returns the key in the result of `s3Url`. */
export function keyOf(url: string): string {
  return url.slice(url.indexOf('/', 's3://'.length) + 1);
}

/** Returns `a/` for `a/b` and for `a/`. */
export function folderOf(key: string): string {
  return key.slice(0, key.lastIndexOf('/') + 1);
}

/** The last segment of a key or a folder, safe to display. A segment without a name is shown as its slash. */
export function nameOf(key: string): string {
  return printLine(key.replace(/\/$/, '').split('/').at(-1) || '/');
}

/** The name to type before a delete. It is that of the bucket if the object's own is long or hard to type. */
export function nameToConfirm(bucket: string, key: string): string {
  return /^[\w.][\w.=+-]{0,60}$/.test(nameOf(key)) ? nameOf(key) : bucket;
}
