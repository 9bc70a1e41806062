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
/**
 * The change log keeps 100,000 revisions, and a catalog grows until it has that many. Small commits bring a million
 * objects close to that state. They need several clients, because one client merges its concurrent commits.
 */
const clients = url === undefined ? 1 : 8;
const batchSize = url === undefined ? 10_000 : 16;
let added = 0;

async function multiply(kv: Kv): Promise<void> {
  const { id } = (await findBucket(kv, bucket)).record;
  const templates = await collectRecords(kv, versionCodec, versionsIn(id, templatePrefix));
  while (added < Number(count)) {
    const first = added;
    added += batchSize;
    const puts = Array.from({ length: Math.min(batchSize, Number(count) - first) }, (_, at) => {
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
    await until('the catalog to accept the records', isStored);
  }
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
