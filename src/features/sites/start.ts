/** Gives the `site` module what it needs from this server: its addresses, its nodes and its root key. */

import type { CallOptions } from '../../base/async/abort.ts';
import { systemClock } from '../../base/clock.ts';
import type { Address } from '../../base/config/value.ts';
import type { Log } from '../../base/observe/log.ts';
import type { ServerOptions } from '../../server/running-server.ts';
import type { AccessKey, Account } from '../../store/access/credentials.ts';
import { accountIdOfStore } from '../../store/catalog/records/store-entry.ts';
import type { Cluster } from '../../store/cluster/cluster.ts';
import { isWildcard, ownHost } from '../../store/cluster/node-address.ts';
import { openOsDisk } from '../../store/disk/os/os-disk.ts';
import type { BackgroundJobs } from '../../store/maintenance/background-jobs.ts';
import type { Duties } from '../../store/maintenance/duties.ts';
import { seemsIntact } from '../../store/maintenance/loss-search.ts';
import { Arbiter } from '../../store/storage/catalog/arbiter.ts';
import { replaceRootKey } from '../../store/storage/directory/root-key.ts';
import type { OpenStore } from '../../store/storage/prepare-store.ts';
import type { Storage } from '../../store/storage/storage.ts';
import type { RunningAccount, SiteAddresses } from './group/parts.ts';
import { type Sites, startSites } from './start-sites.ts';

/** The root key and account id of a running server. They change when the site joins a group. */
export class ServerAccount implements RunningAccount {
  current: Account;
  readonly saveRootKey: RunningAccount['saveRootKey'];
  #onSwitch: ((account: Account) => void) | undefined;

  constructor({ key, store, directory }: OpenStore, options: ServerOptions, log: Log) {
    this.current = { key, accountId: accountIdOfStore(store) };
    const isOwn = options.rootKey === undefined;
    const path = isOwn ? options.directory : options.rootKeyDirectory;
    this.saveRootKey =
      path === undefined
        ? undefined
        : (next: AccessKey) =>
            replaceRootKey({ home: openOsDisk(path), volumes: isOwn ? directory.local : [], log }, next);
  }

  switchTo(account: Account): void {
    this.current = account;
    this.#onSwitch?.(account);
  }

  /** Calls `act` now, and whenever the account changes. */
  onSwitch(act: (account: Account) => void): void {
    this.#onSwitch = act;
    act(this.current);
  }
}

type Parts = {
  readonly options: ServerOptions;
  readonly account: RunningAccount;
  readonly dataKey: Uint8Array | undefined;
  readonly storage: Storage;
  readonly background: BackgroundJobs;
  readonly duties: Duties;
  readonly cluster?: Cluster | undefined;
  readonly arbiter: Arbiter | undefined;
  readonly log: Log;
};

/** Returns at once, whether or not the arbiter answers. */
export function connectArbiter(stack: AsyncDisposableStack, { arbiter: url }: ServerOptions, log: Log) {
  if (url === undefined) return undefined;
  return stack.adopt(new Arbiter({ url, clock: systemClock, log }), (arbiter) => arbiter.close());
}

export function connectSites(parts: Parts, call: CallOptions): Promise<Sites> {
  const { options, account, dataKey, storage, background, duties, cluster, log } = parts;
  const { keepTombstonesMs, maxLogChanges = options.catalog?.startsWith('etcd') ? 1_000_000 : undefined } = options;
  const { undoWindowMs, massDeletePercent } = options;
  const limits = {
    ...(undoWindowMs !== undefined && { undoWindowMs }),
    ...(massDeletePercent !== undefined && { massDeletePercent }),
    ...(maxLogChanges !== undefined && { maxLogChanges }),
    ...(keepTombstonesMs !== undefined && { keepTombstonesMs }),
  };
  return startSites(
    {
      ...{ context: storage.context, clock: systemClock, log, dataKey, account, limits, arbiter: parts.arbiter },
      verifyPeriodMs: options.siteVerifyPeriodMs,
      seemsIntact: (block, each) => seemsIntact(storage, block, each),
      node: cluster?.name,
      nodes: () => cluster?.nodes ?? [],
      isCoordinator: () => duties.isCoordinator(),
      isSpaceNeeded: () => background.collection.isSpaceNeeded,
      findAddresses: () => findAddresses(options),
    },
    call,
  );
}

/** By default, other sites reach a node on the same network as the clients of its S3 API. */
async function findAddresses({ siteListen, siteAddress, listen: s3, catalog }: ServerOptions): Promise<SiteAddresses> {
  const fallback: Address = siteAddress === undefined ? { ...s3, port: 0 } : { ...siteAddress, host: '0.0.0.0' };
  const listen = siteListen ?? fallback;
  if (siteAddress !== undefined) return { listen, address: siteAddress };
  const { host } = listen;
  const reachable = isWildcard(host) ? await ownHost(catalog ?? '', { s3: s3.host, wildcard: host }) : host;
  return { listen, address: { ...listen, host: reachable } };
}
