/** The messages between the parent process of a development site and its nodes. */
import type { WireError } from '../../base/errors.ts';
import type { RunningServer, ServerOptions } from '../../server/running-server.ts';

/** The options travel in a message because they contain secrets, which `ps` would show in a command line. */
export type ToNode =
  | { readonly kind: 'start'; readonly name: string; readonly options: ServerOptions }
  | { readonly kind: 'stop' };

export type ReadyNode = Pick<
  RunningServer,
  'endpoint' | 'admin' | 'console' | 'metrics' | 'volumes' | 'accessKeyId' | 'secretAccessKey'
> & { readonly consoleLink: string | undefined };

export type FromNode =
  | { readonly kind: 'ready'; readonly server: ReadyNode }
  | { readonly kind: 'failed'; readonly error: WireError };
