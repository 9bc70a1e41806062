/**
 * Runs the same server as `dev`, but for production. It is configured by a file, waits longer for offline volumes, and
 * prints no access keys, because its output ends up in logs.
 */
import { resolve } from 'node:path';
import { systemClock } from '../../../base/clock.ts';
import type { CopysetError } from '../../../base/errors.ts';
import { counted } from '../../../base/text/counted.ts';
import { serverOptionNames } from '../../../server/options/table.ts';
import type { RunningServer } from '../../../server/running-server.ts';
import { serverOptions } from '../../../server/server-options.ts';
import { type Defaults, defineCommand } from '../options.ts';
import { runServer, withSavedAddresses } from '../serving.ts';

/**
 * The defaults for production. An offline volume counts as lost only after ten minutes, because restarting a server
 * takes minutes, whereas re-replicating its data takes hours.
 */
export const serveDefaults: Defaults = {
  metricsListen: { host: '127.0.0.1', port: 9101 },
  lostAfterMs: 600_000,
  logLevel: 'info',
};

export const serve = defineCommand({
  name: 'serve',
  text: 'serve a store over S3 in production, with a configuration file',
  arguments: [],
  options: ['config', 'json', ...serverOptionNames],
  inFile: serverOptionNames,
  defaults: serveDefaults,
  run: async ({ options, origins }, { terminal, output }) => {
    const directory = resolve(options.dir);
    return runServer(await withSavedAddresses(await serverOptions(options), origins), {
      terminal,
      onReady: (server) => output.value(describe(server, directory), () => inWords(server, directory)),
      onFailure: (failure) => terminal.err(logLine(failure)),
    });
  },
});

/** Formats a failure of the store as a line of the server's log. */
function logLine({ code, message }: CopysetError): string {
  const time = new Date(systemClock.wallMs()).toISOString();
  const line = { time, level: 'error', message: 'Store failed. Restarting it.', error: { code, message } };
  return `${JSON.stringify(line)}\n`;
}

function describe({ endpoint, admin, console, metrics, volumes }: RunningServer, directory: string): object {
  const known = volumes.map(({ id, path }) => ({ id, path }));
  return { directory, endpoint, admin, console, metrics, pid: process.pid, volumes: known };
}

function inWords({ endpoint, console, metrics, volumes }: RunningServer, directory: string): string {
  return `Copyset is running. Data directory: ${directory} (${counted(volumes.length, 'volume')})

  endpoint    ${endpoint}
  console     ${console === undefined ? 'off' : `${console} (\`copyset console\` prints a link that signs in)`}
  health      ${metrics}/readyz
  metrics     ${metrics}/metrics
`;
}
