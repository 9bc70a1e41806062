/** Serves the admin API with this server's access keys, certificate and metrics. */
import { startAdmin } from '../api/admin/http/server.ts';
import { keyGate } from '../api/admin/key-gate.ts';
import { bucketRules } from '../api/s3/bucket-rules.ts';
import type { ConsoleAddress } from '../api/s3/http/browser-landing.ts';
import { readCertificate, watchCertificate } from '../api/s3/http/certificate-files.ts';
import { type Certificate, contextOptions, tlsOptions } from '../api/s3/http/http-server.ts';
import { systemClock } from '../base/clock.ts';
import { isLoopback } from '../base/net/loopback.ts';
import type { AdminService } from '../contracts/admin/contract.ts';
import { type Credentials, catalogKeys, storeCredentials } from '../store/access/credentials.ts';
import { createObjectStore } from '../store/object/object-store.ts';
import type { Storage } from '../store/startup/storage.ts';
import { guardPaths, guardRoles, type PlaceSettings } from './allowed-directories.ts';
import { type ConsoleDependencies, connectConsole } from './connect-console.ts';
import type { ServerOptions } from './running-server.ts';

type AdminDependencies = ConsoleDependencies & {
  readonly storage: Pick<Storage, 'registry'>;
  readonly service: AdminService;
  readonly consoleAddress: ConsoleAddress;
  readonly options: Pick<ServerOptions, 'directory' | 'adminListen' | 'trustedProxies' | 'adminTls' | 'tls'> &
    PlaceSettings;
};

/** Returns the URL of the TCP port. */
export async function serveAdmin(stack: AsyncDisposableStack, deps: AdminDependencies): Promise<string> {
  const { account, dataKey, storage, sites, monitoring, endpoint, consoleAddress, options } = deps;
  const service = guardRoles(deps.service, options);
  const { log, audit, metrics, runner } = monitoring;
  const { directory, adminListen: listen, trustedProxies = [], adminTls: files = options.tls } = options;
  const calls = metrics.counter('copyset_admin_calls_total', 'Calls of the admin API, by operation and result.');
  calls.add(0, { op: 'status', result: 'denied' });
  const current = files && (await readCertificate(files));
  const accountId = () => account.current.accountId;
  let url: string | undefined;
  const status: AdminService['status'] = async (input, call) => ({
    ...(await service.status(input, call)),
    admin: url,
    signOnIssuer: options.signOn?.issuer,
  });
  const { accessOf } = bucketRules(createObjectStore(storage.context));
  const credentials = credentialsOf({ account, dataKey, storage });
  const requireAllowedPaths = guardPaths(storage, options);
  const access = {
    credentials,
    accountId,
    keys: service,
    accessOf,
    requireAllowedPaths,
    trustedProxies,
    clock: systemClock,
  };
  const admin = await startAdmin({
    service: { ...service, status },
    directory,
    endpoint,
    listen,
    log,
    audit,
    gate: keyGate(access),
    browsers: connectConsole({ account, dataKey, storage, sites, monitoring, endpoint, options }, access, service),
    tls: current && tlsOptions(current),
    count: (op, result) => calls.add(1, { op, result }),
  });
  url = admin.url;
  Atomics.store(new Int32Array(consoleAddress.port), 0, Number(url.split(':').at(-1)));
  stack.defer(() => admin.close());
  if (files !== undefined && current !== undefined) {
    const onChange = (certificate: Certificate) => admin.setCertificate(contextOptions(certificate));
    stack.use(watchCertificate('admin', { files, current, onChange, runner, log }));
  } else if (!isLoopback(listen.host) && trustedProxies.length === 0 && options.consoleUrl === undefined) {
    log.warn('The admin API refuses other machines, because it has no TLS. Set admin-tls-cert and admin-tls-key.');
  }
  return admin.url;
}

/** The account is looked up for each call, because it changes when the site joins a group. */
function credentialsOf({
  account,
  dataKey,
  storage,
}: Pick<AdminDependencies, 'account' | 'dataKey' | 'storage'>): Credentials {
  const keys = catalogKeys(storage.context.kv);
  return {
    find: (accessKeyId, options) => {
      const { key: root, accountId } = account.current;
      return storeCredentials({ root, accountId, dataKey, keys }).find(accessKeyId, options);
    },
  };
}
