/** Gives the web console what it needs from this server. Its code is loaded when the first browser arrives. */

import { hostname } from 'node:os';
import { fileURLToPath } from 'node:url';
import type { AdminOptions } from '../api/admin/http/server.ts';
import type { KeyGateOptions } from '../api/admin/key-gate.ts';
import type { ServerAccount } from '../api/admin/server-account.ts';
import type { ConsoleAddress } from '../api/s3/http/browser-landing.ts';
import { hex } from '../base/bytes.ts';
import { systemClock } from '../base/clock.ts';
import { CopysetError } from '../base/errors.ts';
import { systemRandom } from '../base/random.ts';
import type { ConsoleService } from '../clients/admin/console-service.ts';
import type { RoleService } from '../clients/admin/role-service.ts';
import type { Sites } from '../features/sites/admin/parts.ts';
import type { Cluster } from '../store/cluster/cluster.ts';
import type { Storage } from '../store/startup/storage.ts';
import type { Monitoring } from './monitoring/monitoring.ts';
import { roleSessionCounter } from './monitoring/role-metrics.ts';
import type { ServerOptions } from './running-server.ts';
import { storeOf } from './serve-s3.ts';
import { version } from './version.ts';

export type ConsoleHost = {
  readonly options: ServerOptions;
  readonly monitoring: Monitoring;
  readonly storage: Storage;
  readonly sites: Sites;
  readonly account: ServerAccount;
  readonly dataKey: Uint8Array | undefined;
  readonly cluster?: Pick<Cluster, 'name'> | undefined;
  /** The URL of the S3 API. */
  readonly endpoint: string;
  /** The URL of the admin listener. */
  readonly adminUrl: () => string;
  readonly consoleAddress: ConsoleAddress;
};

const defaultLinkMinutes = 10;

/** Says where the S3 API sends browsers. `serveAdmin` fills in the port. */
export function consoleAddressOf({
  console,
  consoleUrl: url,
  adminListen,
  adminTls,
  tls,
}: ServerOptions): ConsoleAddress {
  const scheme = (adminTls ?? tls) === undefined ? 'http' : 'https';
  return { isOn: console !== 'off', url, scheme, host: adminListen.host, port: new SharedArrayBuffer(4) };
}

/** Returns undefined if the console is turned off. */
export function connectConsole(
  host: ConsoleHost,
  access: KeyGateOptions,
  roles: RoleService,
): AdminOptions['browsers'] {
  const { options, monitoring, storage, endpoint } = host;
  if (options.console === 'off') return undefined;
  const { s3Url, consoleUrl, region } = options;
  return async (admin) => {
    const { createConsole } = await import('../api/console/console.ts');
    const { EndedTokens } = await import('../store/access/ended-tokens.ts');
    return createConsole({
      ...access,
      ...admin,
      ...sealing(host),
      endpoint,
      s3Url,
      consoleUrl,
      version,
      signOn: options.signOn && {
        settings: options.signOn,
        listRoles: (call) => roles.listRoles({}, call),
        count: (result) => roleSessionCounter(monitoring.metrics)('console', result),
      },
      endedTokens: new EndedTokens({
        kv: storage.context.kv,
        clock: systemClock,
        onFailure: (error) =>
          monitoring.log.warn('The catalog cannot say or record whether a link or a session has ended.', { error }),
      }),
      log: monitoring.log,
      audit: monitoring.audit,
      files: fileURLToPath(new URL('../../console/dist', import.meta.url)),
      s3: {
        region,
        store: storeOf(host),
        log: (record) => monitoring.record(record),
        audit: monitoring.s3Audit,
        waiting: () => storage.context.memory.waiting,
      },
    });
  };
}

export function consoleService(host: ConsoleHost): ConsoleService {
  return {
    traffic: async () => ({ ...host.monitoring.traffic.recent(), node: host.cluster?.name }),
    createConsoleLink: async ({ minutes = defaultLinkMinutes }) => {
      const url = consoleUrlOf(host);
      if (url === undefined)
        throw new CopysetError('precondition_failed', 'The console is off. Start the server with `--console on`');
      const { linkToken } = await import('../api/console/links.ts');
      const { accessKeyId } = host.account.current.key;
      const expiresAtMs = systemClock.wallMs() + minutes * 60_000;
      return { url: `${url}/#link=${linkToken(sealing(host), { accessKeyId, expiresAtMs })}`, expiresAtMs };
    },
  };
}

/**
 * The address to tell people, or undefined if the console is off. A listener on all addresses needs the machine's name
 * for its certificate. Without TLS, it serves only this machine.
 */
export function consoleUrlOf({ options, adminUrl }: Pick<ConsoleHost, 'options' | 'adminUrl'>): string | undefined {
  if (options.console === 'off') return undefined;
  const name = adminUrl().startsWith('https:') ? hostname() : '127.0.0.1';
  return options.consoleUrl ?? adminUrl().replace(/(?<=\/\/)(0\.0\.0\.0|\[::\])(?=:)/, name);
}

/** Replacing the root key ends all sessions. The data key keeps users from guessing a weak root secret offline. */
function sealing({ account, dataKey }: ConsoleHost) {
  const secret = () => `${hex(dataKey ?? new Uint8Array())} ${account.current.key.secretAccessKey}`;
  return { secret, random: systemRandom };
}
