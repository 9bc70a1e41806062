/**
 * Stores the listing of the source in a temporary file, because it can be larger than memory. The stored listing
 * provides the total for the progress display, and lets the import find out at the end what changed while it was
 * running.
 */
import { createReadStream, createWriteStream } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { createGunzip, createGzip } from 'node:zlib';
import { compareBytes, utf8 } from '../../../base/bytes.ts';
import { CopysetError } from '../../../base/errors.ts';
import { jsonLine } from '../../../base/text/json-line.ts';
import type { SourceObject } from '../../../clients/transfer/source.ts';

const compression = { level: 1 };

export class ListingFile {
  readonly #folder: string;

  constructor(folder: string) {
    this.#folder = folder;
  }

  get #path(): string {
    return join(this.#folder, 'listing.gz');
  }

  async write(objects: AsyncIterable<SourceObject>, onObject: (object: SourceObject) => void): Promise<void> {
    const lines = async function* () {
      for await (const object of objects) {
        onObject(object);
        yield `${jsonLine(object)}\n`;
      }
    };
    await pipeline(Readable.from(lines()), createGzip(compression), createWriteStream(this.#path));
  }

  async *read(): AsyncGenerator<SourceObject> {
    const file = createReadStream(this.#path).pipe(createGunzip());
    for await (const line of createInterface({ input: file, crlfDelay: Number.POSITIVE_INFINITY }))
      yield JSON.parse(line) as SourceObject;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await rm(this.#folder, { recursive: true, force: true });
  }
}

export async function createListingFile(): Promise<ListingFile> {
  return new ListingFile(await mkdtemp(join(tmpdir(), 'copyset-import-')));
}

export type Pair<Left, Right> = { readonly name: string; readonly left?: Left; readonly right?: Right };

/**
 * Joins two sorted lists by name. Throws if a list is out of order, because objects would then appear to be deleted.
 */
export async function* joinByName<Left extends { readonly name: string }, Right extends { readonly name: string }>(
  left: AsyncIterable<Left>,
  right: AsyncIterable<Right>,
): AsyncGenerator<Pair<Left, Right>> {
  const [lefts, rights] = [sorted(left), sorted(right)];
  try {
    let [one, other] = await Promise.all([lefts.next(), rights.next()]);
    while (!one.done || !other.done) {
      const order = one.done ? 1 : other.done ? -1 : compareNames(one.value.name, other.value.name);
      const name = (order <= 0 ? one.value : other.value)?.name ?? '';
      yield {
        name,
        ...(order <= 0 && { left: one.value as Left }),
        ...(order >= 0 && { right: other.value as Right }),
      };
      if (order <= 0) one = await lefts.next();
      if (order >= 0) other = await rights.next();
    }
  } finally {
    await Promise.all([lefts.return(undefined), rights.return(undefined)]);
  }
}

async function* sorted<Item extends { readonly name: string }>(
  items: AsyncIterable<Item>,
): AsyncGenerator<Item, undefined, undefined> {
  let last: string | undefined;
  for await (const item of items) {
    if (last !== undefined && compareNames(last, item.name) >= 0)
      throw new CopysetError('not_serving', `a listing is not sorted: "${item.name}" comes after "${last}"`);
    last = item.name;
    yield item;
  }
}

export function compareNames(left: string, right: string): number {
  return compareBytes(utf8(left), utf8(right));
}
