/** A pattern says which folders are runs. Each of its segments is a name, or `*` for any one name. */
import { CopysetError } from '../../base/errors.ts';

export type Pattern = { readonly folders: readonly string[] };

/** The text ends with a slash, or is empty for the bucket's root. Throws `request.invalid` with the reason. */
export function parsePattern(text: string): Pattern {
  const folders = text.split('/');
  const problem = folders.pop() === '' ? problemOf(folders) : 'it names folders, so it must end with a slash';
  if (problem !== undefined) throw new CopysetError('request.invalid', `The pattern ${text} is not valid: ${problem}`);
  return { folders };
}

function problemOf(folders: readonly string[]): string | undefined {
  if (folders.includes('')) return 'it has a folder without a name';
  if (folders.some((name) => /[{}]/.test(name))) return 'it names the runs, as in */, and not their checkpoints';
  if (folders.some((name) => name !== '*' && name.includes('*'))) return '* stands only for the whole name of a folder';
  return undefined;
}

/** Whether the folder is a run of this pattern. A folder ends with a slash, except that the bucket's root is empty. */
export function matchesRun({ folders }: Pattern, folder: string, segments = folder.split('/')): boolean {
  return segments.length === folders.length + 1 && runOf({ folders }, folder, segments) === folder;
}

/** Returns the run of this pattern that contains the key, if there is one. */
export function runOf({ folders }: Pattern, key: string, segments = key.split('/')): string | undefined {
  if (segments.length <= folders.length) return undefined;
  if (!folders.every((folder, depth) => folder === '*' || folder === segments[depth])) return undefined;
  return [...segments.slice(0, folders.length), ''].join('/');
}

/** Whether a file of some run could have a key with this prefix. */
export function mayMatchBelow({ folders }: Pattern, prefix: string, segments = prefix.split('/')): boolean {
  return segments.every((segment, depth) => {
    const folder = folders[depth] ?? '*';
    return folder === '*' || (depth === segments.length - 1 ? folder.startsWith(segment) : folder === segment);
  });
}

/** Whether one folder can be a run of both patterns. */
export function mayOverlap(left: Pattern, right: Pattern): boolean {
  const agree = (name: string, depth: number) => name === '*' || ['*', name].includes(right.folders[depth] ?? '');
  return left.folders.length === right.folders.length && left.folders.every(agree);
}
