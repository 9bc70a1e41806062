/**
 * A pattern says which keys are checkpoints. Each of its folders is a name, or `*` for any one name. Its last segment
 * contains `{step}`, and `{n}` for any other number. With a final slash each checkpoint is a folder, and otherwise one
 * object.
 */
import { CopysetError } from '../errors.ts';

export type Pattern = {
  /** The folders that lead to a run. */
  readonly folders: readonly string[];
  /** The text with which the name of every checkpoint begins. */
  readonly namePrefix: string;
  /** The name of a checkpoint, split at its placeholders. Compiling it to a regular expression would take too long. */
  readonly pieces: readonly string[];
  readonly isFolder: boolean;
};

/** `path` is the key of a checkpoint's object, or its folder with the final slash. */
export type PatternMatch = { readonly path: string; readonly step: number };

const placeholder = /(\{step\}|\{n\})/;

/** Throws `request.invalid` with the reason if the text is no pattern. */
export function parsePattern(text: string): Pattern {
  const isFolder = text.endsWith('/');
  const folders = (isFolder ? text.slice(0, -1) : text).split('/');
  const name = folders.pop() ?? '';
  const problem = problemOf(folders, name);
  if (problem !== undefined) throw new CopysetError('request.invalid', `The pattern ${text} is not valid: ${problem}`);
  const pieces = name.split(placeholder);
  return { folders, namePrefix: pieces[0] ?? '', pieces, isFolder };
}

function problemOf(folders: readonly string[], name: string): string | undefined {
  if (name.split('{step}').length !== 2) return 'its last segment must contain {step} once, as in */step-{step}/';
  if (folders.includes('')) return 'it has a folder without a name';
  const literals = [...folders.filter((folder) => folder !== '*'), ...name.split(/\{step\}|\{n\}/)].join('');
  if (literals.includes('*')) return '* stands only for the whole name of a parent folder';
  if (/[{}]/.test(literals)) return 'the only placeholders are {step} and {n}, in the last segment';
  // A name could otherwise be read in several ways, and matching it could take very long.
  if (/\}[\d{]/.test(name)) return 'a digit or another placeholder must not follow a placeholder';
  return undefined;
}

/** Returns the step in the name of a checkpoint. A step that is too large to be compared exactly matches nothing. */
export function stepOf(pattern: Pattern, name: string): number | undefined {
  const plain = versionOf(name).name;
  return exactStepOf(pattern, name) ?? (plain === name ? undefined : exactStepOf(pattern, plain));
}

/** By default, Lightning saves `NAME.ckpt` again as `NAME-v1.ckpt`, which the same pattern matches. */
export function versionOf(name: string): { readonly name: string; readonly version: number } {
  const found = /-v(\d{1,9})(\.ckpt\/?)$/.exec(name);
  return { name: found === null ? name : `${name.slice(0, found.index)}${found[2]}`, version: Number(found?.[1] ?? 0) };
}

function exactStepOf({ pieces }: Pattern, name: string): number | undefined {
  let at = 0;
  let step: number | undefined;
  for (const piece of pieces) {
    const start = at;
    if (piece === '{step}' || piece === '{n}') {
      while (isDigit(name.charCodeAt(at))) at++;
      if (at === start) return undefined;
      if (piece === '{step}') step = Number(name.slice(start, at));
    } else if (name.startsWith(piece, at)) at += piece.length;
    else return undefined;
  }
  return at === name.length && Number.isSafeInteger(step) ? step : undefined;
}

function isDigit(code: number): boolean {
  return code >= 0x30 && code <= 0x39;
}

/** Returns the checkpoint to which a key belongs. A caller with many patterns splits the key only once. */
export function matchKey(pattern: Pattern, key: string, segments = key.split('/')): PatternMatch | undefined {
  const { folders, isFolder } = pattern;
  const depth = folders.length;
  if (isFolder ? segments.length <= depth + 1 : segments.length !== depth + 1) return undefined;
  const step = beginsWith(segments, folders) ? stepOf(pattern, segments[depth] ?? '') : undefined;
  if (step === undefined) return undefined;
  return { path: isFolder ? `${segments.slice(0, depth + 1).join('/')}/` : key, step };
}

/** Whether the folder is a run of this pattern. A folder ends with a slash, except that the bucket's root is empty. */
export function matchesRun({ folders }: Pattern, folder: string, segments = folder.split('/')): boolean {
  return segments.at(-1) === '' && segments.length === folders.length + 1 && beginsWith(segments, folders);
}

/** Whether a file of some checkpoint could have a key with this prefix. In doubt, the answer is yes. */
export function mayMatchBelow({ folders, namePrefix }: Pattern, prefix: string, segments = prefix.split('/')): boolean {
  return segments.every((segment, depth) => {
    if (depth === folders.length) return segment.startsWith(namePrefix) || namePrefix.startsWith(segment);
    const folder = folders[depth] ?? '*';
    return folder === '*' || (depth === segments.length - 1 ? folder.startsWith(segment) : folder === segment);
  });
}

/** Whether one file could belong to checkpoints of both patterns. In doubt, the answer is yes. */
export function mayOverlap(outer: Pattern, inner: Pattern): boolean {
  if (outer.folders.length > inner.folders.length) return mayOverlap(inner, outer);
  const names = inner.folders.map((folder, depth) => (folder === '*' ? (outer.folders[depth] ?? '*') : folder));
  if (!beginsWith(names, outer.folders)) return false;
  const below = names[outer.folders.length];
  if (below !== undefined) return outer.isFolder && (below === '*' || stepOf(outer, below) !== undefined);
  if (outer.isFolder !== inner.isFolder) return false;
  return outer.namePrefix.startsWith(inner.namePrefix) || inner.namePrefix.startsWith(outer.namePrefix);
}

function beginsWith(segments: readonly string[], folders: readonly string[]): boolean {
  return folders.every((folder, depth) => folder === '*' || folder === segments[depth]);
}
