/** The address of the console of `copyset dev`, and the link that it prints. */

import { reserveAddress } from '../../api/s3/http/http-server.ts';
import { throwIfBug } from '../../base/errors.ts';
import type { RunningServer, ServerOptions } from '../../server/running-server.ts';

const preferredPort = 9080;
/** The link is printed once, and the user may come back to it later. */
const linkMinutes = 12 * 60;

/**
 * Gives the console the same port at every start, so that bookmarks and sessions keep working. Each of the servers
 * needs one. If any is taken, all use free ports.
 */
export async function withStablePort(options: ServerOptions, servers: number): Promise<ServerOptions> {
  const adminListen = { ...options.adminListen, port: preferredPort };
  try {
    for (let at = 0; at < servers; at++) await reserveAddress({ ...adminListen, port: preferredPort + at });
    return { ...options, adminListen };
  } catch (error) {
    throwIfBug(error);
    return options;
  }
}

/** Returns undefined if the console is off. */
export async function signInLink({ console, service }: RunningServer): Promise<string | undefined> {
  return console && (await service.createConsoleLink({ minutes: linkMinutes })).url;
}
