/**
 * The parent process of `copyset dev --sites`. It runs each site as a child process with its own data directory, and
 * connects new sites with the same admin calls that an operator would use. The sites share nothing with the parent. A
 * site that has ended stays down until the user starts it again, so that an outage can last as long as the user likes.
 */

import { anySignal } from '../../../base/async/abort.ts';
import { CopysetError } from '../../../base/errors.ts';
import { devSiteDirectory, devSiteNames } from '../../../contracts/admin/dev-site.ts';
import type { ServerOptions } from '../../../server/running-server.ts';
import { openDevGroup } from '../../../store/startup/dev-directory.ts';
import { refuseOtherFileOwner } from '../../../store/startup/directory/file-owner.ts';
import { createSharedMasterKey } from '../../../store/startup/master-key-file.ts';
import { stopSignal } from '../../common/catch-interrupts.ts';
import { onSameAddresses } from '../serving.ts';
import { readAddresses, saveAddresses } from './addresses.ts';
import { connectSites } from './connect-sites.ts';
import type { ReadyNode } from './messages.ts';
import { shifted, shiftedListeners } from './node-options.ts';
import { startNodeProcess } from './node-process.ts';

export type RunningSite = ReadyNode & { readonly name: string; readonly dir: string; readonly pid: number };

export type GroupRun = {
  readonly siteCount: number;
  /** Called once, when all sites serve clients. `bucket` is undefined if the user has ended all replication. */
  readonly onReady: (sites: readonly RunningSite[], bucket: string | undefined) => void;
  /** Called when a site has ended. `reason` continues a sentence after its name. */
  readonly onDown: (site: RunningSite, reason: string) => void;
};

/** Resolves when all sites have ended, usually because a signal has stopped them. Rejects if one fails to start. */
export async function runGroup(options: ServerOptions, run: GroupRun): Promise<void> {
  const planned = optionsOfSites(options, run.siteCount);
  const stop = new AbortController();
  const stopping = anySignal(stop.signal, stopSignal());
  await refuseOtherFileOwner(options.directory);
  await using stack = new AsyncDisposableStack();
  await openDevGroup(stack, options.directory, run.siteCount);
  await createSharedMasterKey(options);
  const children = planned.map(({ name, own }) => ({
    name,
    dir: own.directory,
    ...startNodeProcess(`site ${name}`, own, stopping),
  }));
  try {
    const sites = await Promise.all(
      children.map(async ({ ready, ...child }) => ({
        ...child,
        ...(await ready),
        isNew: (await readAddresses(child.dir)) === undefined,
      })),
    );
    const bucket = await connectSites(sites, { signal: stopping });
    for (const site of sites) await saveAddresses(site.dir, onSameAddresses(site));
    run.onReady(sites, bucket);
    await Promise.all(
      sites.map(async (site) => {
        const reason = await site.ended;
        if (!stopping.aborted) run.onDown(site, reason);
      }),
    );
  } catch (error) {
    if (!stopping.aborted) throw error;
  } finally {
    stop.abort();
    await Promise.all(children.map(({ ended }) => ended));
  }
}

/** Rejects options that cannot apply to several sites on one machine. */
function optionsOfSites(group: ServerOptions, count: number): { name: string; own: ServerOptions }[] {
  const refuse = (reason: string) => new CopysetError('request.invalid', `with --sites, ${reason}`);
  if (count > devSiteNames.length) throw refuse(`this machine runs at most ${devSiteNames.length} sites`);
  if (typeof group.volumes !== 'number') throw refuse('volumes must be a number, which applies to each site');
  if (group.siteAddress !== undefined) throw refuse('site-address is chosen for you; remove it');
  return devSiteNames.slice(0, count).map((name, at) => ({
    name,
    own: {
      ...group,
      directory: devSiteDirectory(group.directory, name),
      // Only one store can write to a repository.
      backupUrl: at === 0 ? group.backupUrl : undefined,
      logFields: { logged_by: `site ${name}` },
      ...shiftedListeners(group, at),
      siteListen: group.siteListen && shifted(group.siteListen, at),
    },
  }));
}
