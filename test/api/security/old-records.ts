/** Creates records that only older versions could store, and that still arrive from other sites and from backups. */
import { allVersions, type VersionRecord, versionCodec } from '../../../src/store/catalog/records/version.ts';
import { scanRecords } from '../../../src/store/catalog/stored.ts';
import type { Kv } from '../../../src/store/kv/kv.ts';

/** Changes the record of an object without the checks of the store. */
export async function overwriteRecord(kv: Kv, key: string, change: Partial<VersionRecord>): Promise<void> {
  for await (const stored of scanRecords(kv, versionCodec, allVersions, {})) {
    if (stored.record.key !== key) continue;
    await kv.commit({ put: [{ key: stored.key, value: versionCodec.encode({ ...stored.record, ...change }) }] });
  }
}
