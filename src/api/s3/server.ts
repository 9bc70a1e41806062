/** Starts the S3 API. */
import { hex } from '../../base/bytes.ts';
import type { Random } from '../../base/random.ts';
import { idBytes, type RequestId } from '../../contracts/storage/ids.ts';
import type { Credentials } from '../../store/access/credentials.ts';
import { checkFromEdge } from './edge-requests.ts';
import type { Forward } from './forwarded-request.ts';
import { serveForwarded } from './http/forwarded-server.ts';
import type { Certificate, HttpServer, HttpServerOptions } from './http/http-server.ts';
import type { S3Log } from './http/request-record.ts';
import { startHttpServer } from './http/socket/http-server.ts';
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
};

export async function startS3(options: S3Options): Promise<HttpServer> {
  const { random, waiting = () => 0 } = options;
  const limits = { ...defaultS3Limits, ...options.limits };
  const s3Api = new S3Api({ ...options, limits });
  return await startHttpServer({ ...options, limits, s3Api, waiting, newRequestId: requestIds(random) });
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
