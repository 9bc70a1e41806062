/** Starts a store inside the caller's process, without touching its signals, its output or its environment. */
/// <reference lib="esnext.disposable" preserve="true" />
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Writable } from 'node:stream';
import { type AdminClient, connectAdmin } from '../../clients/admin/client.ts';
import type { StoreSettings } from './settings.ts';

export type StartOptions = StoreSettings & {
  /**
   * The data directory. A store is created in it or opened again, and stays there when the server stops. By default,
   * the store is in a temporary directory, which is removed when the server stops.
   */
  readonly directory?: string | undefined;
  /** Receives each line of the log and of the audit log, as JSON. By default, the lines are dropped. */
  readonly onLog?: ((line: string) => void) | undefined;
  /** Cancels the start. It has no effect on a server that has started. */
  readonly signal?: AbortSignal | undefined;
};

/** A running store. `await using` stops it at the end of the block. */
export type Server = AsyncDisposable & {
  /** The URL of the S3 API, such as `http://127.0.0.1:41234`. */
  readonly endpoint: string;
  readonly region: string;
  /** The root key. It changes if the store joins a group of sites. */
  readonly credentials: { readonly accessKeyId: string; readonly secretAccessKey: string };
  /** The absolute path of the data directory, which commands take as `--dir`. */
  readonly directory: string;
  readonly admin: AdminClient;
  /** Gives running requests `drainTimeoutMs` to finish, then closes everything. It may be called several times. */
  stop(): Promise<void>;
};

/**
 * Starts a store and resolves when it serves S3 requests. By default it has one volume in a temporary directory, and
 * listens on a free port of 127.0.0.1. If the start fails, it rejects with a `CopysetError` and leaves nothing running.
 */
export async function startServer({ directory, onLog, signal, ...settings }: StartOptions = {}): Promise<Server> {
  // A program that uses only the admin client loads nothing of the server.
  const { resolveSettings } = await import('./settings.ts');
  const { serverOptions } = await import('../server-options.ts');
  const { refuseOtherFileOwner } = await import('../../store/startup/directory/file-owner.ts');
  const values = resolveSettings(settings);
  await using starting = new AsyncDisposableStack();
  const options = await serverOptions({ ...values, dir: directory ?? (await makeTemporaryDirectory(starting)) });
  await refuseOtherFileOwner(options.directory);
  const { startServer: start } = await import('../start.ts');
  const server = await start(
    { ...options, createsMasterKey: options.catalog === undefined, logTo: lineSink(onLog) },
    { signal },
  );
  starting.defer(() => server.drain());

  const running = starting.move();
  let stopped: Promise<void> | undefined;
  const stop = () => {
    stopped ??= running.disposeAsync();
    return stopped;
  };
  return {
    endpoint: server.endpoint,
    region: options.region,
    get credentials() {
      return { accessKeyId: server.accessKeyId, secretAccessKey: server.secretAccessKey };
    },
    directory: options.directory,
    admin: connectAdmin(options.directory),
    stop,
    [Symbol.asyncDispose]: stop,
  };
}

async function makeTemporaryDirectory(stack: AsyncDisposableStack): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), 'copyset-'));
  stack.defer(() => rm(directory, { recursive: true, force: true }));
  return directory;
}

/** The callback runs in a task of its own, so that an error in it cannot interrupt the code that logs. */
function lineSink(onLog: StartOptions['onLog']): Writable {
  return new Writable({
    write: (line: Buffer, _encoding, done) => {
      if (onLog !== undefined) queueMicrotask(() => onLog(line.toString().trimEnd()));
      done();
    },
  });
}
