/** Opens the catalog of a store on one machine with the product's own code, while no server uses the store. */
import { join } from 'node:path';
import { systemClock } from '../../src/base/clock.ts';
import { Jobs } from '../../src/base/jobs/jobs.ts';
import { silentLog } from '../../src/base/observe/log.ts';
import { systemRandom } from '../../src/base/random.ts';
import { openOsDisk } from '../../src/store/disk/os/os-disk.ts';
import type { Kv } from '../../src/store/kv/kv.ts';
import { openCatalog } from '../../src/store/startup/catalog/open-catalog.ts';
import { readStoreDirectory } from '../../src/store/startup/directory/open-directory.ts';

export async function withCatalog<T>(store: string, work: (kv: Kv) => Promise<T>): Promise<T> {
  const environment = { clock: systemClock, random: systemRandom, log: silentLog };
  const directory = await readStoreDirectory({ home: openOsDisk(store), path: store, ...environment });
  const catalog = await openCatalog({
    directory,
    folder: join(store, 'catalog'),
    jobs: new Jobs(systemClock),
    waitsForJournals: false,
    ...environment,
  });
  try {
    return await work(catalog.kv);
  } finally {
    await catalog.close();
  }
}
