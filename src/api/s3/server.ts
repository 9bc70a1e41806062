/** Starts the S3 API with the configured HTTP server. */

import { hex } from '../../base/bytes.ts';
import { CopysetError } from '../../base/errors.ts';
import { idBytes, type RequestId } from '../../base/ids.ts';
import { libc } from '../../base/libc.ts';
import type { Random } from '../../base/random.ts';
import type { Credentials } from '../../store/access/credentials.ts';
import type { Forward } from '../../store/object/forwarded-request.ts';
import { checkFromEdge } from './edge-requests.ts';
import { startFastHttpServer } from './http/fast/http-server.ts';
import { Llhttp } from './http/fast/request-parser.ts';
import { serveForwarded } from './http/forwarded-server.ts';
import type {
  Certificate,
  HttpServer,
  HttpServerChoice,
  HttpServerOptions,
  HttpServerStatus,
} from './http/http-server.ts';
import { startPortableHttpServer } from './http/portable-server.ts';
import type { S3Log } from './http/request-record.ts';
import { defaultS3Limits, type S3Limits } from './limits.ts';
import { S3Api, type S3ApiOptions } from './s3-api.ts';

export type S3Options = Omit<S3ApiOptions, 'limits'> & {
  readonly random: Random;
  readonly log: S3Log;
  /** Records changes. The caller must pass the records of `log` to `noteRequest`, which records the rest. */
  readonly audit?: HttpServerOptions['audit'];
  /** The address to listen on, or a list of connections to serve instead of listening. */
  readonly listen: HttpServerOptions['listen'];
  /** The number of requests that wait for memory; 0 by default. */
  readonly waiting?: () => number;
  readonly isReady?: HttpServerOptions['isReady'];
  readonly limits?: Partial<S3Limits>;
  /** If a certificate is given, the server speaks HTTPS instead of HTTP. */
  readonly tls?: Certificate | undefined;
  readonly console?: HttpServerOptions['console'];
  /** The HTTP server to use. The default is `auto`. */
  readonly httpServer?: HttpServerChoice;
};

export type S3Server = HttpServer & { readonly status: HttpServerStatus };

export async function startS3(options: S3Options): Promise<S3Server> {
  const { random, httpServer = 'auto', waiting = () => 0 } = options;
  const limits = { ...defaultS3Limits, ...options.limits };
  const s3Api = new S3Api({ ...options, limits });
  const newRequestId = requestIds(random);
  const serverOptions = { ...options, limits, s3Api, waiting, newRequestId };
  const parser = httpServer === 'portable' ? undefined : loadParser();
  // TLS cannot use `sendfile`, so it loses nothing if the system call is not available.
  const lacksSendfile = libc === undefined && options.tls === undefined;
  const status = chooseHttpServer(httpServer, parser instanceof Llhttp ? undefined : parser, !lacksSendfile);
  const server =
    parser instanceof Llhttp
      ? await startFastHttpServer(parser, serverOptions)
      : await startPortableHttpServer(serverOptions);
  return Object.assign(server, { status });
}

export type ForwardedOptions = Omit<S3Options, 'listen' | 'random'>;

/** Creates the S3 API for the requests that other sites forward. It has its own limits, and no port. */
export function forwardedS3(options: ForwardedOptions): Forward {
  const limits = { ...defaultS3Limits, ...options.limits };
  const s3Api = new S3Api({ ...options, limits });
  return serveForwarded({ waiting: () => 0, ...options, limits, s3Api });
}

/**
 * Works like `forwardedS3` for the requests of edges, which therefore cannot use up the limits of replicas. Only this
 * API knows the keys of edges, and it accepts each only from its own edge.
 */
export function forwardedByEdges(options: ForwardedOptions, edgeKeys: Credentials): Forward {
  const { credentials, domains = [] } = options;
  const find: Credentials['find'] = async (...query) => (await edgeKeys.find(...query)) ?? credentials.find(...query);
  let serve: Forward | undefined;
  return async (request, ...rest) => {
    checkFromEdge(request, domains);
    serve ??= forwardedS3({ ...options, credentials: { find } });
    return await serve({ ...request, domains }, ...rest);
  };
}

/** Returns a generator of request ids. It creates the ids in batches, because a batch costs little more than one id. */
function requestIds(random: Random): () => RequestId {
  let digits = '';
  return () => {
    digits = digits.slice(2 * idBytes) || hex(random.bytes(256 * idBytes)).toUpperCase();
    return digits.slice(0, 2 * idBytes) as RequestId;
  };
}

const withoutFiles =
  '; it uses more CPU time for downloads, because koffi (an optional dependency for Linux) is missing';

/** Chooses the HTTP server. `obstacle` is the reason why the fast server cannot run, or undefined if it can run. */
export function chooseHttpServer(
  choice: HttpServerChoice,
  obstacle: string | undefined,
  sendsFiles = true,
): HttpServerStatus {
  const sending = sendsFiles ? '' : withoutFiles;
  if (choice === 'portable') return { kind: 'portable', reason: 'as configured' };
  if (obstacle === undefined)
    return { kind: 'fast', reason: `${choice === 'fast' ? 'as configured' : 'selected automatically'}${sending}` };
  if (choice === 'auto') return { kind: 'portable', reason: `the fast HTTP server cannot run: ${obstacle}` };
  throw new CopysetError(
    'unsupported',
    `the fast HTTP server cannot run: ${obstacle}; use --s3-front auto or portable`,
  );
}

/** The parser of the fast server, or the reason why it is not available. */
function loadParser(): Llhttp | string {
  try {
    return new Llhttp();
  } catch (cause) {
    return `its parser cannot be loaded (${(cause as Error).message.split('\n')[0]})`;
  }
}
