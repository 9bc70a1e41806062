/**
 * The data and the notes that a commit records. Their limits keep the first line of a commit below `maxLineBytes`, so
 * that earlier releases can read it.
 */
import { utf8 } from '../../base/bytes.ts';

/** Data that never changes. `url` is `s3://BUCKET` for a fork, and `hf://[TYPE/]NAME@COMMIT` for a revision. */
export type NamedData = { readonly url: string } & (
  | { readonly forkId: string; readonly hub?: undefined }
  /** `hub` is the bucket that has the repository. */
  | { readonly hub: string; readonly forkId?: undefined }
);

/** Texts by their names. The store does not interpret them. */
export type Notes = Readonly<Record<string, string>>;

/** A commit has neither field if it would be empty. */
export type Provenance = { readonly data?: readonly NamedData[] | undefined; readonly notes?: Notes | undefined };

export const maxData = 8;
export const maxNotes = 32;
/** The limit for all names and values together, in UTF-8. */
export const maxNoteBytes = 2048;

/** Returns why a commit cannot have these notes, as a sentence without its full stop. */
export function problemOfNotes(notes: unknown): string | undefined {
  if (typeof notes !== 'object' || notes === null || Array.isArray(notes)) return 'Notes must be texts with names';
  const entries = Object.entries(notes);
  if (entries.length > maxNotes) return `A checkpoint has at most ${maxNotes} notes. Save the others in a file`;
  let bytes = 0;
  for (const [name, value] of entries) {
    if (!/^[A-Za-z0-9][\w./-]{0,63}$/.test(name))
      return 'The name of a note must begin with a letter or a digit, and have at most 64 of A-Z, a-z, 0-9 and _./-';
    if (typeof value !== 'string' || /[\p{Cc}\p{Cs}]/u.test(value))
      return `The note ${name} must be one line of text, without control characters`;
    bytes += name.length + utf8(value).byteLength;
  }
  if (bytes <= maxNoteBytes) return undefined;
  return `The notes have ${bytes} bytes, but a checkpoint may have only ${maxNoteBytes}. Save long ones in a file`;
}

/** Returns the known fields of a commit's first line, or undefined if they are malformed. */
export function parseProvenance({ data, notes }: Readonly<Record<string, unknown>>): Provenance | undefined {
  if (notes !== undefined && problemOfNotes(notes) !== undefined) return undefined;
  if (data !== undefined && !(Array.isArray(data) && data.length <= maxData)) return undefined;
  const named = data?.map(parseNamedData);
  if (named !== undefined && !named.every((each) => each !== undefined)) return undefined;
  return { data: named, notes: notes as Notes | undefined };
}

function parseNamedData(entry: unknown): NamedData | undefined {
  const { url, forkId, hub } = (entry ?? {}) as Record<string, unknown>;
  if (matches(url, /^s3:\/\/[\w.-]{1,80}$/) && matches(forkId, /^[0-9a-f]{1,64}$/)) return { url, forkId };
  if (matches(url, /^hf:\/\/[\w./-]{1,202}@[0-9a-f]{40}$/) && matches(hub, /^[\w.-]{1,80}$/)) return { url, hub };
  return undefined;
}

function matches(value: unknown, pattern: RegExp): value is string {
  return typeof value === 'string' && pattern.test(value);
}
