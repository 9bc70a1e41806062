/** Gives the `targets` module what it needs from this server. */
import { systemClock } from '../base/clock.ts';
import { systemRandom } from '../base/random.ts';
import type { Duties } from '../maintenance/duties.ts';
import { createObjectStore } from '../object/object-store.ts';
import type { Log } from '../observe/log.ts';
import type { Sites } from '../site/start-sites.ts';
import type { Storage } from '../storage/storage.ts';
import { Targets } from '../targets/targets.ts';
import type { ServerOptions } from './running-server.ts';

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
    ownPlaces: () => [
      directory,
      ...storage.registry.all().map(({ entry }) => entry.path),
      ...(backupUrl === undefined ? [] : [backupUrl]),
    ],
  });
  attachments.useTargets(targets.checks);
  return stack.adopt(targets, () => targets.stop());
}
