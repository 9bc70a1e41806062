/** This is the program of each node, site or member that `copyset dev` runs. node-process.ts starts it. */

import { anySignal } from '../../../base/async/abort.ts';
import { toWire } from '../../../base/errors.ts';
import { type ExitCode, exitCodes } from '../../../clients/terminal/command.ts';
import { processTerminal as terminal } from '../../../clients/terminal/terminal.ts';
import type { ServerOptions } from '../../../server/running-server.ts';
import type { EdgeServerOptions } from '../../../server/start-edge.ts';
import { stopSignal } from '../../common/catch-interrupts.ts';
import { exitSoon } from '../../common/exit-soon.ts';
import { toCommandError } from '../../common/report-error.ts';
import { signInLink } from '../dev-console.ts';
import { runEdge, runServer } from '../serving.ts';
import type { FromNode, ToNode } from './messages.ts';

const stop = new AbortController();
const stopping = anySignal(stop.signal, stopSignal());

// As in main.ts, the process must outlive the reader of its log.
process.stderr.on('error', () => undefined);
// The parent was killed. A node can end at any moment without losing data, and nobody is left to wait for it.
process.on('disconnect', () => process.exit(exitCodes.failed));
process.on('message', (message: ToNode) => {
  if (message.kind === 'start') void reportEnd(runStore(message.name, message.options));
  else if (message.kind === 'start-member') void reportEnd(runMember(message.options));
  else stop.abort();
});
if (!process.connected) process.exit(exitCodes.failed);

function runStore(name: string, options: ServerOptions): Promise<ExitCode> {
  return runServer(options, {
    terminal,
    stopping,
    onReady: async (running) => {
      const { endpoint, admin, console, metrics, volumes, accessKeyId, secretAccessKey } = running;
      const server = { endpoint, admin, console, metrics, volumes, accessKeyId, secretAccessKey };
      void send({ kind: 'ready', server: { ...server, consoleLink: await signInLink(running) } });
    },
    onFailure: ({ message }) => terminal.err(`copyset: ${name}: ${message}. Restarting it.\n`),
  });
}

function runMember(options: EdgeServerOptions): Promise<ExitCode> {
  return runEdge(options, {
    terminal,
    stopping,
    onReady: ({ endpoint, metrics }) => send({ kind: 'ready', server: { endpoint, metrics } }),
  });
}

async function reportEnd(running: Promise<ExitCode>): Promise<void> {
  try {
    process.exitCode = await running;
  } catch (thrown) {
    const error = toCommandError(thrown);
    if (error.kind === 'bug') throw thrown; // Only this process has the stack trace.
    await send({ kind: 'failed', error: toWire(error) });
    process.exitCode = exitCodes.failed;
  }
  process.channel?.unref();
  exitSoon();
}

function send(message: FromNode): Promise<unknown> {
  return new Promise((resolve) => process.send?.(message, resolve));
}
