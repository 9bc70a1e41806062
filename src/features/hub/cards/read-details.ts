/** Finds the details of a revision. A card is read when a client asks, so older commits have details too. */

import { Steps } from '../../../base/async/steps.ts';
import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import { perThread } from '../../../base/collections/per-thread.ts';
import { throwIfBug } from '../../../base/errors.ts';
import { MiB } from '../../../base/units.ts';
import { type Details, parseDetails, printDetails } from '../../../contracts/hub/details.ts';
import { fileKey, hashOf } from '../../../contracts/hub/documents.ts';
import { readBytes } from '../hub-bucket.ts';
import { fileAt, keysToRead, type Revision } from '../lookup.ts';
import type { HubCall } from '../route.ts';
import { openFile } from '../routes/download.ts';

const maxReadBytes = MiB / 2;
const maxCached = 128;

/** The printed details, by the keys and hashes of the files from which they come. */
const cache = perThread(() => new BoundedMap<string, string>(maxCached));

/** Uses only the files that the sender may read, and never makes a mirror fetch one. */
export async function readDetails(call: HubCall, revision: Revision): Promise<Details> {
  const { repository, commit } = revision;
  if (commit.details !== undefined) return parseDetails(commit.details);
  const paths = repository.type === 'models' ? ['README.md', 'config.json'] : ['README.md'];
  const files = await Promise.all(paths.map((path) => findReadable(call, revision, path)));
  if (files.every((each) => each === undefined)) return {};
  const nameOf = (used: readonly Found[]) =>
    JSON.stringify([call.bucket.name, ...used.map((each) => each && [each.key, hashOf(each.file)])]);
  const cached = cache().get(nameOf(files));
  if (cached !== undefined) return parseDetails(cached);
  // A file that cannot be read must not keep clients from the other files of the revision.
  const texts = await Promise.all(files.map((each) => readBeginning(call, each).catch(throwIfBug)));
  const { detailsOfFiles } = await import('../../../contracts/hub/card.ts');
  const steps = new Steps();
  if (steps.isPauseDue()) await steps.pause(call);
  // Another request may have parsed the same texts meanwhile.
  const name = nameOf(files.map((each, at) => (texts[at] === undefined ? undefined : each)));
  const details = cache().getOrInsertComputed(name, () => printDetails(detailsOfFiles(texts[0] ?? '', texts[1] ?? '')));
  return parseDetails(details);
}

type Found = Awaited<ReturnType<typeof findReadable>>;

async function findReadable(call: HubCall, revision: Revision, path: string) {
  const file = fileAt(revision.commit, path);
  if (file === undefined || !(await call.may('s3:GetObject', ...keysToRead(revision, file)))) return undefined;
  return { file, key: fileKey(revision.repository, revision.commit, file) };
}

/** Resolves with an empty text if there is no file to read, and with undefined if its object is missing. */
async function readBeginning(call: HubCall, found: Found): Promise<string | undefined> {
  if (found === undefined) return '';
  const range =
    found.file.size > maxReadBytes ? ({ kind: 'from', first: 0, last: maxReadBytes - 1 } as const) : undefined;
  const reader = await openFile(call, { ...found, range });
  return reader && (await readBytes(reader.buffers, maxReadBytes, found.key)).toString();
}
