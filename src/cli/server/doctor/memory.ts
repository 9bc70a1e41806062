/** Checks that the machine has enough memory. A server that lacks it may be unable to start, so files suffice. */
import { readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { managedCatalog } from '../../../base/config/value.ts';
import type { StoreStatus } from '../../../contracts/admin/contract.ts';
import { describeMemory, memoryRemedy, printGiB } from '../../../contracts/admin/describe-memory.ts';
import type { Diagnosis } from '../../../contracts/admin/diagnosis.ts';
import {
  etcdMemoryPerFileByte,
  indexBytesPerBlock,
  isOutgrowingMemory,
  neededBytes,
  type ServerMemory,
} from '../../../contracts/storage/memory-needs.ts';
import { isUrl } from '../../../contracts/storage/volume-location.ts';
import { availableMemory } from '../../../server/memory-shares.ts';
import type { ServerOptions } from '../../../server/running-server.ts';
import { threadsFor } from '../../../server/serve-s3.ts';
import { openOsDisk } from '../../../store/disk/os/os-disk.ts';
import { readStoreFile } from '../../../store/startup/directory/store-file.ts';
import { findSiteFile } from '../../../store/startup/site/site-file.ts';
import { parseSegmentFileName, segmentsPath } from '../../../store/volume/file/paths.ts';
import { recordBytes } from '../../../store/volume/segment/format.ts';

type Options = Pick<ServerOptions, 'memoryBytes' | 'threads' | 'directory' | 'catalog'>;
type Estimate = Omit<ServerMemory, 'budgetBytes'> & { readonly caveat?: string };

/** The largest safe fraction of available memory for `memory-bytes`. The program and the page cache need the rest. */
const maxBudgetFraction = 0.75;

export async function checkMemory(options: Options, status: StoreStatus | undefined): Promise<readonly Diagnosis[]> {
  const running = status?.memory?.find(({ node }) => node === status.node);
  const budgetBytes = Math.max(options.memoryBytes, running?.budgetBytes ?? 0);
  const { caveat = '', ...known }: Estimate = running ?? (await estimateFromFiles(options));
  const memory = { threads: threadsFor(options), ...known, budgetBytes };
  const found = { check: 'memory', message: describeMemory(memory) + caveat };
  if (budgetBytes > memory.availableBytes * maxBudgetFraction) {
    const fix = `Set memory-bytes to ${printGiB(memory.availableBytes / 2).replace(' ', '')} or less.`;
    return [{ ...found, state: 'problem', fix }];
  }
  if (!isOutgrowingMemory(memory)) return [{ ...found, state: 'ok' }];
  const state = neededBytes(memory) > memory.availableBytes ? 'problem' : 'warning';
  return [{ ...found, state, fix: memoryRemedy(memory, (line) => `\`${line}\``) }];
}

/** Files also hold garbage, so this can be too high. Other checks report the files that cannot be read. */
async function estimateFromFiles({ directory, catalog }: Options): Promise<Estimate> {
  const store = await readStoreFile(openOsDisk(directory)).catch(() => undefined);
  let sidecarBytes = 0;
  for (const { path } of store?.volumes ?? []) {
    const folder = join(path, segmentsPath);
    for (const name of isUrl(path) ? [] : await readdir(folder).catch(() => []))
      if (parseSegmentFileName(name)?.kind === 'sidecar') sidecarBytes += await sizeOf(join(folder, name));
  }
  const site = catalog === managedCatalog ? await findSiteFile(directory).catch(() => undefined) : undefined;
  const fileBytes = site?.member ? await sizeOf(join(directory, site.member.folder, 'member/snap/db')) : 0;
  // In a site, any node may have to open a volume that only the catalog names.
  const mayUseEngines = catalog !== undefined || store?.volumes.some(({ path }) => isUrl(path));
  return {
    caveat: mayUseEngines ? ' Volumes in S3 or HDFS are counted only while the server is running.' : '',
    availableBytes: availableMemory(),
    indexBytes: (sidecarBytes / recordBytes) * indexBytesPerBlock,
    etcdBytes: fileBytes * etcdMemoryPerFileByte,
  };
}

async function sizeOf(path: string): Promise<number> {
  return (await stat(path).catch(() => undefined))?.size ?? 0;
}
