/** Keeps a copy from making a complete checkpoint out of a source that is not one. */

import { basename, join, resolve } from 'node:path';
import type { CallOptions } from '../../../base/async/abort.ts';
import type { CheckpointLayout } from '../../../base/checkpoints/contract.ts';
import type { CopyPosition } from '../../../base/checkpoints/copy-order.ts';
import type { FileRole } from '../../../base/checkpoints/file-roles.ts';
import { deadline, systemClock } from '../../../base/clock.ts';
import { CopysetError, throwIfBug } from '../../../base/errors.ts';
import { shellWord } from '../../../base/shell-word.ts';
import type { S3Client } from '../../../clients/s3/client.ts';
import { checksumOf } from '../../../clients/transfer/checksums.ts';
import { type Location, prefixBelow } from '../../s3-location.ts';
import { localFiles } from '../local-files.ts';
import { type NameFilter, nameFilter } from '../name-filter.ts';

/** Names are relative to the source. A file that cannot be copied has no size. */
type ListedFile = { readonly name: string; readonly bytes?: number; readonly modifiedAtMs?: number | undefined };

export type CopySource = {
  readonly prefix: string;
  readonly layouts: readonly CheckpointLayout[];
  /** Lists all that a folder contains now, without any filter. */
  readonly list: (folder: string) => AsyncIterable<ListedFile> | Iterable<ListedFile>;
  /** Rejects if the file, or this range of it, is unreadable. */
  readonly read?: (
    name: string,
    part?: { readonly range: { readonly from: number; readonly to: number } },
  ) => Promise<unknown>;
  /** Returns, by name, why the store would not resume from some checkpoints. */
  readonly doubts?: (options?: CallOptions) => Promise<ReadonlyMap<string, string>>;
};

type Ends = { readonly from: Location; readonly to: Location };

export async function openCopySource({ from, to }: Ends, client: S3Client): Promise<CopySource> {
  if (from.kind === 'local') {
    const walk = { filter: nameFilter({ exclude: [], include: [] }), deletes: false };
    return {
      prefix: `${basename(resolve(from.path))}/`,
      layouts: [],
      async *list(folder) {
        for await (const file of localFiles(join(from.path, folder), walk)) yield { ...file, name: folder + file.name };
      },
    };
  }
  const { bucket } = from;
  const prefix = prefixBelow(from.key);
  const layouts = await (to.kind === 'local'
    ? tryLayouts(client, bucket, prefix)
    : client.checkpointLayouts(bucket, prefix));
  return {
    prefix,
    layouts,
    async *list(folder) {
      for await (const { objects } of client.list(bucket, { prefix: prefix + folder }))
        yield* objects.map((object) => ({ ...object, name: object.key.slice(prefix.length) }));
    },
    read: async (name, part) => checksumOf('sha256', (await client.get({ bucket, key: prefix + name }, part)).chunks),
    ...(layouts.length > 0 && { doubts: (options?: CallOptions) => findDoubts(client, bucket, prefix, options) }),
  };
}

/** An edge serves downloads while its upstream is away, but only the upstream knows the rules. */
async function tryLayouts(client: S3Client, bucket: string, prefix: string): Promise<readonly CheckpointLayout[]> {
  using limit = deadline(systemClock, 3000, 'the request for checkpoint rules');
  try {
    return await client.checkpointLayouts(bucket, prefix, { signal: limit.signal });
  } catch (error) {
    throwIfBug(error);
    return [];
  }
}

const maxWarnings = 10;

/** Words the doubts of a source for a copy that goes on despite them. */
export async function warningsAbout({ doubts }: Pick<CopySource, 'doubts'>): Promise<string[]> {
  using limit = deadline(systemClock, 10_000, 'the request for checkpoints');
  try {
    const texts = [...((await doubts?.({ signal: limit.signal }))?.values() ?? [])];
    const warnings = texts.slice(-maxWarnings).map((text) => `warning: a copy may hide that ${text} in the source`);
    if (texts.length > maxWarnings) warnings.push('warning: `copyset checkpoint ls` shows more of these in the source');
    return warnings;
  } catch (error) {
    throwIfBug(error);
    return ['warning: the source did not say whether its checkpoints are complete; check `copyset checkpoint ls`'];
  }
}

/** A service other than Copyset has no rules, and so causes no warnings. */
export async function warningsBelow(client: S3Client, bucket: string, prefix: string): Promise<string[]> {
  if ((await tryLayouts(client, bucket, prefix)).length === 0) return [];
  return await warningsAbout({ doubts: (options) => findDoubts(client, bucket, prefix, options) });
}

async function findDoubts(client: S3Client, bucket: string, prefix: string, options?: CallOptions) {
  const doubts = new Map<string, string>();
  const accept = (url: string) => `run \`copyset checkpoint accept ${shellWord(url)}\``;
  let newest = { run: '', url: '', step: 0, modifiedAtMs: 0 };
  let after: string | undefined;
  do {
    const page = await client.listCheckpoints(bucket, { prefix, after }, options);
    for (const checkpoint of page.checkpoints) {
      const { url, run, step, state, modifiedAtMs } = checkpoint;
      const name = url.slice(`s3://${bucket}/${prefix}`.length);
      if (state === 'changed')
        doubts.set(name, `${url} was changed after its last file. If its files belong together, ${accept(url)}`);
      if (state !== 'complete') continue;
      if (run !== newest.run || modifiedAtMs >= newest.modifiedAtMs) newest = checkpoint;
      else if (step > newest.step)
        doubts.set(name, `${url} is older than ${newest.url}. If the run was not rolled back, ${accept(run)}`);
    }
    after = page.next;
  } while (after !== undefined);
  return doubts;
}

/** No job needs logs or folder markers in order to resume. */
// Harmless pattern: It is quadratic in the length of one key or path, and only the command waits.
const dispensable = /(\/|\.(log|out|err)|\.tfevents\.[^/]*)$/;

type Checking = {
  readonly source: CopySource;
  readonly filter: NameFilter;
  readonly force: boolean;
  /** What precedes a name in the keys of `roleOf`. */
  readonly prefix: string;
  readonly roleOf: (key: string) => FileRole;
  readonly doubts: ReadonlyMap<string, string> | undefined;
};

export class SourceChecks {
  readonly #how: Checking;
  /** A sum over the files that each checkpoint folder had when it was listed. */
  readonly #listed = new Map<string, bigint>();

  constructor(how: Checking) {
    this.#how = how;
  }

  noteListed(file: ListedFile): void {
    const { prefix, roleOf } = this.#how;
    for (const path of new Set(roleOf(prefix + file.name).checkpoints.map((each) => each.path)))
      if (path.endsWith('/')) this.#listed.set(path, (this.#listed.get(path) ?? 0n) + summandOf(file));
  }

  async beforeWrite(name: string, { checkpoint, isLastFile, hasLastFile }: CopyPosition): Promise<void> {
    if (checkpoint === undefined || !hasLastFile) return;
    const { source, filter, force, prefix, roleOf, doubts } = this.#how;
    const folder = checkpoint.slice(prefix.length);
    const doubt = doubts?.get(folder);
    if (doubt !== undefined && !force)
      throw refusal(`the copy would hide that ${doubt}. Otherwise exclude it, or add --force`);
    if (!isLastFile || !checkpoint.endsWith('/') || roleOf(prefix + name).last?.of !== checkpoint) return;
    let sum = 0n;
    for await (const file of source.list(folder)) {
      if (file.bytes !== undefined && filter.includes(file.name)) sum += summandOf(file);
      else if (!force && !dispensable.test(file.name) && roleOf(prefix + file.name).last === undefined)
        throw refusal(
          `it marks a checkpoint as complete, and ${file.name} was left out; add --force if no job needs that`,
        );
    }
    if (sum !== this.#listed.get(checkpoint))
      throw refusal('its checkpoint has changed during the copy; run the command again');
  }
}

function summandOf({ name, bytes = 0, modifiedAtMs = 0 }: ListedFile): bigint {
  return name === '' || name.endsWith('/') ? 0n : (BigInt(bytes + 1) << 80n) + BigInt(Math.round(modifiedAtMs * 1000));
}

function refusal(reason: string): CopysetError {
  return new CopysetError('conflict', `not copied, because ${reason}`);
}
