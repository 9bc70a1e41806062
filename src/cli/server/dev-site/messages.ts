/** The messages between the parent process of `copyset dev` and its children. */
import type { WireError } from '../../../base/errors.ts';
import type { RunningServer, ServerOptions } from '../../../server/running-server.ts';
import type { EdgeServerOptions } from '../../../server/start-edge.ts';

/** The options travel in a message because they contain secrets, which `ps` would show in a command line. */
export type ToNode =
  | { readonly kind: 'start'; readonly name: string; readonly options: ServerOptions }
  | { readonly kind: 'start-member'; readonly options: EdgeServerOptions }
  | { readonly kind: 'stop' };

export type ReadyNode = Pick<
  RunningServer,
  'endpoint' | 'admin' | 'console' | 'metrics' | 'volumes' | 'accessKeyId' | 'secretAccessKey'
> & { readonly consoleLink: string | undefined };

export type ReadyMember = Pick<RunningServer, 'endpoint' | 'metrics'>;

export type FromNode<Ready = ReadyNode | ReadyMember> =
  { readonly kind: 'ready'; readonly server: Ready } | { readonly kind: 'failed'; readonly error: WireError };
