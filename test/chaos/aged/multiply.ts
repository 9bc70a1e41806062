/**
 * A program that adds the old objects to a catalog, because uploading them would take too long. It runs on a node's
 * machine. With SQLite, the server must be stopped.
 *
 * Usage: multiply.ts DIRECTORY BUCKET COUNT TIME_MS [CATALOG_URL]
 */
import { present } from '../../../src/base/assert.ts';
import { throwIfBug } from '../../../src/base/errors.ts';
import { findBucket } from '../../../src/store/catalog/buckets.ts';
import { versionCodec, versionKey, versionsIn } from '../../../src/store/catalog/records/version.ts';
import { collectRecords } from '../../../src/store/catalog/stored.ts';
import type { Kv } from '../../../src/store/kv/kv.ts';
import { openDatabase } from '../../../src/store/startup/catalog/shared-catalog.ts';
import { putRecords } from '../../support/many-records.ts';
import { withCatalog } from '../../support/stopped-catalog.ts';
import { until } from '../../support/until.ts';
import { oldObject, templatePrefix } from './old-objects.ts';

const [directory = '', bucket = '', count, agedAtMs, url] = process.argv.slice(2);
/** One client would merge its concurrent commits into one revision. */
const clients = 8;
const batchSize = url === undefined ? 10_000 : 100;
/**
 * The change log keeps 100,000 revisions, and etcd grows until all of them are overwrites. The long run makes only
 * 60,000 in its first hour, so a million objects come with the rest. Two records are as large as its average revision.
 */
const overwrites = url === undefined ? 0 : Number(count) / 20;
const recordsPerOverwrite = 2;
let [added, overwritten] = [0, 0];

async function multiply(kv: Kv): Promise<void> {
  const { id } = (await findBucket(kv, bucket)).record;
  const templates = await collectRecords(kv, versionCodec, versionsIn(id, templatePrefix));
  const write = (first: number, length: number) => {
    const puts = Array.from({ length }, (_, at) => {
      const { key, template, modifiedAtMs } = oldObject(first + at, Number(agedAtMs));
      const version = {
        ...present(templates[template], 'a real object'),
        key,
        modifiedAtMs,
        stamp: 1024 * modifiedAtMs,
      };
      return { key: versionKey(id, version), value: versionCodec.encode(version) };
    });
    // On a busy machine, a commit can time out.
    const isStored = () =>
      putRecords(kv, puts).then(
        () => true,
        (error) => throwIfBug(error) ?? false,
      );
    return until('the catalog to accept the records', isStored);
  };
  while (added < Number(count)) {
    const first = added;
    added += batchSize;
    await write(first, Math.min(batchSize, Number(count) - first));
  }
  while (++overwritten <= overwrites) await write(0, recordsPerOverwrite);
}

async function runClient(catalog: string): Promise<void> {
  const database = await openDatabase(catalog, directory);
  try {
    await multiply(database.kv);
  } finally {
    await database.close();
  }
}

if (url === undefined) await withCatalog(directory, multiply);
else await Promise.all(Array.from({ length: clients }, () => runClient(url)));
