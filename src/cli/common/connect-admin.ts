/** Connects a command to the admin API: over the network with --admin-url, and otherwise through the data directory. */

import { readFileSync } from 'node:fs';
import { isAbsolute } from 'node:path';
import { type Given, type Resolved, resolveOptions } from '../../base/config/resolve.ts';
import { CopysetError } from '../../base/errors.ts';
import { decodeTextFile } from '../../base/text/text-file.ts';
import { connectAdmin } from '../../clients/admin/client.ts';
import type { Command, CommandContext } from '../../clients/terminal/command.ts';
import { commonOptions } from '../../clients/terminal/options.ts';
import type { Terminal } from '../../clients/terminal/terminal.ts';
import { absoluteLocation, isUrl } from '../../contracts/storage/volume-location.ts';
import { environmentKey } from './environment-key.ts';
import { resumingJobs } from './resume-jobs.ts';

type Connection = Pick<CommandContext, 'connect' | 'adminUrls'>;
type Line = Resolved<typeof commonOptions> & { readonly given: Given };

/**
 * The flags --dir and --config take precedence over COPYSET_ADMIN_URL, as they do over the variables of an endpoint.
 */
export function adminConnection(command: Command, { values, origins, given }: Line, terminal: Terminal): Connection {
  const adminUrls = command.options.includes('adminUrl') ? values.adminUrl : [];
  const namesStore = origins.dir === '--dir' || origins.config === '--config';
  if (namesStore && origins.adminUrl === '--admin-url')
    throw new CopysetError('request.invalid', '--admin-url names the store, so leave out --dir and --config');
  if (namesStore || adminUrls.length === 0) return { connect: (dir) => resumingJobs(connectAdmin(dir)), adminUrls: [] };
  const connect = (_: string, url = adminUrls) => {
    const credentials = environmentKey(terminal, adminUrls.join(', '));
    return resumingJobs(connectAdmin({ url, credentials, tls: clientCertificate(given, terminal) }));
  };
  return { connect, adminUrls };
}

/** Only the S3 commands have flags for the certificate. All others take it from the environment. */
function clientCertificate(given: Given, { environment }: Terminal) {
  const { clientCert, clientKey } = resolveOptions(commonOptions, ['clientCert', 'clientKey'], { given, environment });
  if (clientCert === undefined && clientKey === undefined) return undefined;
  if (clientCert === undefined || clientKey === undefined)
    throw new CopysetError('request.invalid', 'a client certificate needs both client-cert and client-key');
  const read = (path: string) => decodeTextFile(readFileSync(path), path);
  return { cert: read(clientCert), key: read(clientKey) };
}

/** Stops a command that works on the files of a store if it was pointed at another machine. */
export function refuseRemote({ adminUrls }: Connection, what: string): void {
  if (adminUrls.length === 0) return;
  throw new CopysetError(
    'request.invalid',
    `${what} works on the data directory, so it cannot use --admin-url or COPYSET_ADMIN_URL. ` +
      'Run it on the server, with --dir or --config',
  );
}

/** Returns a directory or URL in the form in which the server can open it. */
export function locationOnServer(location: string, { adminUrls }: Connection): string {
  if (adminUrls.length === 0 || isUrl(location)) return absoluteLocation(location);
  if (adminUrls.length > 1)
    throw new CopysetError('request.invalid', `${location} is on one node, so name only that node in --admin-url`);
  if (isAbsolute(location)) return absoluteLocation(location);
  throw new CopysetError('request.invalid', `${location} is a path on the server, so it must be absolute`);
}

type StoreName = 'dir' | 'config' | 'adminUrl';

/** The flags with which the user has named the store, for the commands that a message suggests. */
export function storeFlags(call: { readonly options: object; readonly origins: object }): readonly string[] {
  const { options, origins } = call as Record<keyof typeof call, Partial<Record<StoreName, string | string[]>>>;
  return (['dir', 'config', 'adminUrl'] as const).flatMap((name) => {
    const origin = String(origins[name]);
    return origin.startsWith('--') ? [origin, String(options[name])] : [];
  });
}
