/** Gives the `targets` module what it needs from this server. */
import { systemClock } from '../../base/clock.ts';
import type { Log } from '../../base/observe/log.ts';
import { systemRandom } from '../../base/random.ts';
import type { ServerOptions } from '../../server/running-server.ts';
import type { Duties } from '../../store/maintenance/duties.ts';
import { createObjectStore } from '../../store/object/object-store.ts';
import type { Storage } from '../../store/storage/storage.ts';
import type { Sites } from '../sites/start-sites.ts';
import { Targets } from '../targets/targets.ts';

type Parts = { readonly options: ServerOptions; readonly storage: Storage; readonly duties: Duties; readonly log: Log };

export function connectTargets(
  stack: AsyncDisposableStack,
  { options, storage, duties, log }: Parts,
  { attachments }: Sites,
): Targets {
  const { directory, backupUrl } = options;
  const targets = new Targets({
    ...{ kv: storage.context.kv, store: createObjectStore(storage.context) },
    ...{ clock: systemClock, random: systemRandom, log },
    isCoordinator: () => duties.isCoordinator(),
    isCatalogOld: () => storage.history?.isOld === true,
    whenCurrent: (call) => attachments.whenCurrent(call),
    ownLocations: () => [
      directory,
      ...storage.registry.all().map(({ entry }) => entry.path),
      ...(backupUrl === undefined ? [] : [backupUrl]),
    ],
  });
  attachments.useTargets(targets.checks);
  return stack.adopt(targets, () => targets.stop());
}
