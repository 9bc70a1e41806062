/**
 * The requests and the replies of the two routes that fill a repository without an upload: `publish` and `import`. The
 * public Hub has neither. Both can take hours, so each line of a reply is one `WorkEvent`.
 */
import * as v from 'valibot';
import { keyNameOf } from '../../base/encryption/key-source.ts';
import { incomingPrefix, type RepositoryPlace } from './layout.ts';

/** The last line has the result or the error. `status` is the HTTP status that the error would have had. */
export type WorkEvent<Progress, Result> =
  { readonly progress: Progress } | { readonly result: Result } | { readonly error: string; readonly status: number };

const count = v.pipe(v.number(), v.safeInteger(), v.minValue(0));

export const publishRequestSchema = v.strictObject({
  /** The random name of the folder into which the client has copied the files. See `stagingPrefix`. */
  folder: v.pipe(v.string(), v.regex(/^[0-9a-f]{16}$/)),
  /** Nothing is committed unless the folder has exactly this many files. */
  files: v.pipe(count, v.minValue(1)),
  summary: v.pipe(v.string(), v.nonEmpty(), v.maxLength(10_000)),
  /** Accepts files that lose their encryption or their KMS key, because the bucket has another default. */
  allowsOtherEncryption: v.optional(v.boolean(), false),
});

export type PublishRequest = v.InferOutput<typeof publishRequestSchema>;

/** `bytes` grows to the size of all files. */
export type PublishProgress = { bytes: number };

export type PublishResult = { readonly commit: string };

/** The prefix is shorter than that of a revision, so every valid path fits below it. */
export function stagingPrefix(place: RepositoryPlace, folder: string): string {
  return `${incomingPrefix(place)}copies/${folder}/`;
}

/** `kind` is `sse-s3` or `sse-kms`, and undefined for plain text. */
export type Encryption = { readonly kind?: string | undefined; readonly kmsKeyId?: string | undefined };

/**
 * Says why a file cannot be published, unless the default encryption of the hub's bucket is as strict as its own. Later
 * commits and moves copy a file with that default, so a file cannot keep an encryption of its own.
 */
export function lostEncryption(
  { path, kind, kmsKeyId }: Encryption & { readonly path: string },
  bucket: Encryption & { readonly name: string },
): string | undefined {
  if (kind === undefined || (kind === 'sse-s3' && bucket.kind !== undefined)) return undefined;
  if (kind === bucket.kind && keyNameOf(kmsKeyId) === keyNameOf(bucket.kmsKeyId)) return undefined;
  const key = kind === 'sse-kms' ? ` and the key ${keyNameOf(kmsKeyId)}` : '';
  return (
    `${path} is encrypted with ${kind.toUpperCase()}${key}, and would lose that in bucket ${bucket.name}. ` +
    'Give the bucket this default encryption, or add --allow-other-encryption'
  );
}

export const importRequestSchema = v.strictObject({
  /** How many commits of each branch and tag are imported. By default, all are. */
  depth: v.optional(v.pipe(count, v.minValue(1))),
  dryRun: v.optional(v.boolean(), false),
});

export type ImportRequest = v.InferOutput<typeof importRequestSchema>;

export type ImportProgress = {
  commits: number;
  doneCommits: number;
  /** The size of the files that the current commit needs from the upstream, and how much of that has arrived. */
  bytes: number;
  doneBytes: number;
};

export type ImportResult = {
  /** The state is `unchanged` if an earlier import has finished. The counts are then zero. */
  readonly state: 'imported' | 'planned' | 'unchanged';
  readonly isPrivate: boolean;
  readonly branches: number;
  readonly tags: number;
  readonly commits: number;
  /** The sum of the files of all commits. */
  readonly files: number;
  /** What this request has fetched, or would fetch. */
  readonly fetchedBytes: number;
  /** Whether the mirror still asks the upstream for the other names of the namespace. */
  readonly isNamespaceMirrored: boolean;
};
