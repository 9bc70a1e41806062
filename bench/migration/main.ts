/**
 * Measures the time and memory of the first start on the store of an earlier release, and of the next start:
 * `npm run bench -- migration [--objects N,...] [--releases COMMIT,...] [--only sqlite,etcd,postgres] [--json]
 * [--dir PATH]`.
 *
 * Half of the objects have parts, and their bucket has a quota. The releases are installed from git.
 */
import { parseArgs } from 'node:util';
import { type CatalogKind, catalogKinds, LargeStore } from '../../test/server/upgrade/large/large-store.ts';
import { whenReady } from '../../test/support/dev-process.ts';
import { whyNoEtcd } from '../../tools/engines/etcd.ts';
import { commonOptions, optionsOrExit, wholeNumber } from '../command-line.ts';
import { usageOf } from '../process-usage.ts';

function readOptions(args: readonly string[]) {
  const { values } = parseArgs({
    args: [...args],
    options: {
      objects: { type: 'string', default: '100000,1000000' },
      releases: { type: 'string', default: '6abb0f50,dfbf5e47' },
      only: { type: 'string', default: catalogKinds.join() },
      json: commonOptions.json,
      dir: commonOptions.dir,
    },
  });
  const kinds = values.only.split(',') as CatalogKind[];
  if (!kinds.every((kind) => catalogKinds.includes(kind)))
    throw new Error(`--only takes some of ${catalogKinds.join(', ')}`);
  const missing = kinds.includes('etcd') ? whyNoEtcd() : undefined;
  if (missing !== undefined) throw new Error(missing);
  const sizes = values.objects.split(',').map((size) => wholeNumber('--objects', Number(size)));
  return { ...values, kinds, sizes, releases: values.releases.split(',') };
}

/** The CPU time and the memory are those of Copyset, without its database. */
async function measureStart(store: LargeStore) {
  const startMs = performance.now();
  await using server = await whenReady(store.launch());
  const seconds = (performance.now() - startMs) / 1_000;
  const usage = await usageOf(server.ready.pid);
  await server.end();
  return { seconds, ...usage };
}

const { releases, sizes, kinds, json, dir } = optionsOrExit(readOptions);
for (const objects of sizes) {
  for (const release of releases) {
    await using original = await LargeStore.create(release, objects, dir);
    for (const kind of kinds) {
      await using store = await original.copyWith(kind);
      const [first, next] = [await measureStart(store), await measureStart(store)];
      const describe = ({ seconds, cpuSeconds, peakRssMiB }: typeof first) =>
        `${seconds.toFixed(1)} s (${cpuSeconds.toFixed(1)} s of CPU time), ${Math.round(peakRssMiB)} MiB`;
      const starts = `first start ${describe(first)}; next start ${describe(next)}`;
      const text = `${release}, ${kind}, ${objects} objects: ${starts}`;
      console.log(json ? JSON.stringify({ release, kind, objects, first, next }) : text);
    }
  }
}
