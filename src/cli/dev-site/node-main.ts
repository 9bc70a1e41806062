/** This is the program of one node of a development site, or one site of a group. node-process.ts starts it. */
import { anySignal } from '../../base/async/abort.ts';
import { toWire } from '../../base/errors.ts';
import { exitCodes } from '../../clients/terminal/command.ts';
import { processTerminal as terminal } from '../../clients/terminal/terminal.ts';
import type { ServerOptions } from '../../server/running-server.ts';
import { signInLink } from '../dev-console.ts';
import { toCommandError } from '../report-error.ts';
import { runServer, stopSignal } from '../serving.ts';
import type { FromNode, ToNode } from './messages.ts';

const stop = new AbortController();
const stopping = anySignal(stop.signal, stopSignal());

// The parent was killed. A node can end at any moment without losing data, and nobody is left to wait for it.
process.on('disconnect', () => process.exit(exitCodes.failed));
process.on('message', (message: ToNode) =>
  message.kind === 'start' ? void run(message.name, message.options) : stop.abort(),
);
if (!process.connected) process.exit(exitCodes.failed);

async function run(name: string, options: ServerOptions): Promise<void> {
  try {
    process.exitCode = await runServer(options, {
      terminal,
      stopping,
      onReady: async (running) => {
        const { endpoint, admin, console, metrics, volumes, accessKeyId, secretAccessKey } = running;
        const server = { endpoint, admin, console, metrics, volumes, accessKeyId, secretAccessKey };
        void send({ kind: 'ready', server: { ...server, consoleLink: await signInLink(running) } });
      },
      onFailure: ({ message }) => terminal.err(`copyset: ${name}: ${message}. Restarting it.\n`),
    });
  } catch (thrown) {
    const error = toCommandError(thrown);
    if (error.kind === 'bug') throw thrown; // Only this process has the stack trace.
    await send({ kind: 'failed', error: toWire(error) });
    process.exitCode = exitCodes.failed;
  }
  process.channel?.unref();
}

function send(message: FromNode): Promise<unknown> {
  return new Promise((resolve) => process.send?.(message, resolve));
}
