/**
 * `copyset doctor` checks the environment that the store depends on. It works whether the server is running or stopped.
 * It changes nothing, except that it writes and deletes a small file on each disk.
 */
import { toCopysetError } from '../../../base/errors.ts';
import { libc } from '../../../base/os/libc.ts';
import type { StoreStatus } from '../../../contracts/admin/contract.ts';
import type { Diagnosis } from '../../../contracts/admin/diagnosis.ts';
import type { ServerOptions } from '../../../server/running-server.ts';
import { checksOfStore } from '../../../store/offline/check-store.ts';
import { checkCatalogCopies } from './catalog-copy.ts';
import { checkCertificate } from './certificate.ts';
import { checkHubUpstream } from './hub-upstream.ts';
import { checkMemory } from './memory.ts';
import { checkRootKey } from './root-key.ts';
import { checkServer } from './server.ts';
import { checkSite } from './site.ts';

export type Check = { readonly name: string; readonly run: () => Promise<readonly Diagnosis[]> };

/** `status` is undefined if no server is running in the data directory. `perform` can limit the time of each check. */
export async function* diagnose(
  options: ServerOptions,
  status: StoreStatus | undefined,
  perform = ({ run }: Check) => run(),
): AsyncGenerator<Diagnosis> {
  const store = checksOfStore(options, status);
  // A stopped node signs a new certificate when it starts.
  const toCheck = (tls: ServerOptions['tls']) =>
    status === undefined && tls?.cert === options.siteTls?.path ? undefined : tls;
  const checks: readonly Check[] = [
    { name: 'clock', run: async () => checkClock() },
    { name: 'memory', run: () => checkMemory(options, status) },
    { name: 'modules', run: async () => checkModules() },
    { name: 'disks', run: store.disks },
    { name: 'certificate', run: () => checkCertificate({ tls: toCheck(options.tls) }) },
    { name: 'certificate', run: () => checkCertificate({ tls: toCheck(options.adminTls) }) },
    { name: 'catalog', run: store.catalog },
    { name: 'catalog', run: async () => checkCatalogCopies(options, status) },
    { name: 'arbiter', run: store.arbiter },
    { name: 'cache', run: store.cache },
    { name: 'mirror', run: () => checkHubUpstream(options) },
    { name: 'server', run: () => checkServer(options, status) },
    { name: 'key', run: () => checkRootKey(options, status) },
    { name: 'site', run: async () => checkSite(options, status) },
  ];
  for (const { name, run } of checks) {
    try {
      yield* await perform({ name, run });
    } catch (error) {
      const { message, hint } = toCopysetError(error);
      yield { check: name, state: 'problem', message, fix: hint };
    }
  }
}

function checkClock(): readonly Diagnosis[] {
  const isSynchronized = libc?.isClockSynchronized();
  if (isSynchronized === undefined) return [];
  if (isSynchronized) return [{ check: 'clock', state: 'ok', message: 'The clock is synchronized.' }];
  const message = 'The clock is not synchronized. Clients are rejected when their time differs by 15 minutes.';
  return [{ check: 'clock', state: 'warning', message, fix: 'Run chrony or systemd-timesyncd.' }];
}

/** Copyset works without the optional package koffi, but it is slower. Only Linux uses that package. */
function checkModules(): readonly Diagnosis[] {
  if (libc !== undefined || process.platform !== 'linux')
    return [{ check: 'modules', state: 'ok', message: 'All native modules are installed.' }];
  const message = 'The native module koffi is missing, which makes downloads slower.';
  return [{ check: 'modules', state: 'warning', message, fix: 'Install Copyset with its optional dependencies.' }];
}
