/** Gives the web console what it needs from this server. Its code is loaded when the first browser arrives. */

import { hostname } from 'node:os';
import { fileURLToPath } from 'node:url';
import type { AdminOptions } from '../api/admin/http/server.ts';
import type { KeyGateOptions } from '../api/admin/key-gate.ts';
import type { ConsoleAddress } from '../api/s3/http/browser-landing.ts';
import { hex } from '../base/bytes.ts';
import { systemClock } from '../base/clock.ts';
import { CopysetError } from '../base/errors.ts';
import { systemRandom } from '../base/random.ts';
import { version } from '../base/version.ts';
import type { ConsoleService } from '../contracts/admin/console-service.ts';
import type { RoleService } from '../contracts/admin/role-service.ts';
import type { ServerAccount } from '../store/access/credentials.ts';
import type { Monitoring } from './monitoring/monitoring.ts';
import { roleSessionCounter } from './monitoring/role-metrics.ts';
import type { ServerOptions } from './running-server.ts';
import { type ServiceSources, servicesOf } from './services.ts';

type UrlSettings = Pick<ServerOptions, 'console' | 'consoleUrl'>;

/** The console's sessions and links are sealed with these. */
type Secrets = { readonly account: ServerAccount; readonly dataKey: Uint8Array | undefined };

export type ConsoleDependencies = Secrets &
  Pick<ServiceSources, 'storage' | 'sites'> & {
    readonly monitoring: Monitoring;
    /** The URL of the S3 API. */
    readonly endpoint: string;
    readonly options: UrlSettings & Pick<ServerOptions, 's3Url' | 'region' | 'signOn'>;
  };

type ConsoleServiceDependencies = Secrets & {
  readonly traffic: Monitoring['traffic'];
  /** Undefined for a store on one machine. */
  readonly node: string | undefined;
  /** Returns the URL of the admin listener, which starts later. */
  readonly adminUrl: () => string;
  readonly options: UrlSettings;
};

const defaultLinkMinutes = 10;

/** Says where the S3 API sends browsers. `serveAdmin` fills in the port. */
export function consoleAddressOf({
  console,
  consoleUrl: url,
  adminListen,
  adminTls,
  tls,
}: UrlSettings & Pick<ServerOptions, 'adminListen' | 'adminTls' | 'tls'>): ConsoleAddress {
  const scheme = (adminTls ?? tls) === undefined ? 'http' : 'https';
  return { isOn: console !== 'off', url, scheme, host: adminListen.host, port: new SharedArrayBuffer(4) };
}

/** Returns undefined if the console is turned off. */
export function connectConsole(
  { account, dataKey, storage, sites, monitoring, endpoint, options }: ConsoleDependencies,
  access: KeyGateOptions,
  roles: RoleService,
): AdminOptions['browsers'] {
  if (options.console === 'off') return undefined;
  const { s3Url, consoleUrl, region } = options;
  return async (admin) => {
    const { createConsole } = await import('../api/console/console.ts');
    const { EndedTokens } = await import('../api/console/ended-tokens.ts');
    return createConsole({
      ...access,
      ...admin,
      ...sealing({ account, dataKey }),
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
        services: servicesOf({ storage, sites }),
        log: (record) => monitoring.record(record),
        audit: monitoring.s3Audit,
        waiting: () => storage.context.memory.waiting,
      },
    });
  };
}

export function consoleService(deps: ConsoleServiceDependencies): ConsoleService {
  const { account, dataKey, traffic, node, adminUrl, options } = deps;
  return {
    traffic: async () => ({ ...traffic.recent(), node }),
    createConsoleLink: async ({ minutes = defaultLinkMinutes }) => {
      const url = consoleUrlOf(adminUrl(), options);
      if (url === undefined)
        throw new CopysetError('precondition_failed', 'The console is off. Start the server with `--console on`');
      const { linkToken } = await import('../api/console/links.ts');
      const { accessKeyId } = account.current.key;
      const expiresAtMs = systemClock.wallMs() + minutes * 60_000;
      const token = linkToken(sealing({ account, dataKey }), { accessKeyId, expiresAtMs });
      return { url: `${url}/#link=${token}`, expiresAtMs };
    },
  };
}

/**
 * The address to tell people, or undefined if the console is off. A listener on all addresses needs the machine's name
 * for its certificate. Without TLS, it serves only this machine.
 */
export function consoleUrlOf(adminUrl: string, options: UrlSettings): string | undefined {
  if (options.console === 'off') return undefined;
  const name = adminUrl.startsWith('https:') ? hostname() : '127.0.0.1';
  return options.consoleUrl ?? adminUrl.replace(/(?<=\/\/)(0\.0\.0\.0|\[::\])(?=:)/, name);
}

/** Replacing the root key ends all sessions. The data key keeps users from guessing a weak root secret offline. */
function sealing({ account, dataKey }: Secrets) {
  const secret = () => `${hex(dataKey ?? new Uint8Array())} ${account.current.key.secretAccessKey}`;
  return { secret, random: systemRandom };
}
