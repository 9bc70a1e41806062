/** Sends GET requests to a hub, and follows its redirects. Only the hub itself gets the token. */
import type { Dispatcher } from 'undici';
import { type CallOptions, throwIfAborted } from '../../base/async/abort.ts';
import { isCopysetError } from '../../base/errors.ts';
import { failureOf, headerOf, type ResponseHeaders, type Subject, unreachable } from './failure.ts';

export type Response = {
  readonly url: URL;
  readonly status: number;
  readonly headers: ResponseHeaders;
  /** Read the body to its end, leave the loop over it, or abort the request's signal. */
  readonly body: AsyncIterable<Uint8Array>;
};

type Request = Subject & CallOptions & { readonly headers?: Readonly<Record<string, string>> };

type Settings = {
  readonly origin: string;
  /** Returns the token for a URL of the hub, if it is to get one. */
  readonly tokenFor: (url: URL) => string | undefined;
  readonly silenceMs: number;
  /** Rejects if the URL must not be requested. */
  readonly check: (url: URL, options: CallOptions) => Promise<void>;
};

const maxRedirects = 8;

export class Requests {
  readonly #settings: Settings;
  /** The HTTP client is loaded on first use. It follows `HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY`. */
  #agent: Promise<Dispatcher> | undefined;

  constructor(settings: Settings, agent?: Dispatcher) {
    this.#settings = settings;
    this.#agent = agent && Promise.resolve(agent);
  }

  /** Resolves with a response that has a status of 2xx. */
  async get(first: URL, request: Request): Promise<Response> {
    let url = first;
    for (let redirects = 0; redirects <= maxRedirects; redirects++) {
      await this.#settings.check(url, request);
      const { statusCode: status, headers, body } = await this.#send(url, request);
      if (status < 300) return { url, status, headers, body: readBody(body, request) };
      await body.dump();
      const location = status < 400 ? headerOf(headers, 'location') : '';
      const isFromHub = url.origin === this.#settings.origin;
      if (location !== '') url = nextUrl(url, location, request);
      else if (isFromHub) throw failureOf(status, headers, request);
      // A CDN knows nothing about repositories. Its signed URL may have expired, and the next attempt gets a new one.
      else throw unreachable(request.what, `${url.host} answers with status ${status}`, { status });
    }
    throw unreachable(request.what, `the hub redirects more than ${maxRedirects} times`, { isFinal: true });
  }

  async close(): Promise<void> {
    await (await this.#agent)?.destroy();
  }

  async #send(url: URL, request: Request): Promise<Dispatcher.ResponseData> {
    const { origin, tokenFor, silenceMs } = this.#settings;
    const token = url.origin === origin ? tokenFor(url) : undefined;
    this.#agent ??= import('undici').then(
      ({ EnvHttpProxyAgent }) => new EnvHttpProxyAgent({ connectTimeout: silenceMs, allowH2: false }),
    );
    const headers = {
      'user-agent': 'Copyset',
      'accept-encoding': 'identity',
      ...request.headers,
      ...(token !== undefined && { authorization: `Bearer ${token}` }),
    };
    const target = { origin: url.origin, path: url.pathname + url.search, method: 'GET' } as const;
    const limits = { headersTimeout: silenceMs, bodyTimeout: silenceMs, signal: request.signal ?? null };
    try {
      const response = await (await this.#agent).request({ ...target, ...limits, headers });
      // An abort must not crash the process if nobody reads the body. A reader still gets the error.
      response.body.on('error', () => undefined);
      return response;
    } catch (error) {
      throw networkFailure(error, request);
    }
  }
}

/** Resolves a redirect or the link to a next page. Neither may lead from HTTPS to HTTP. */
export function nextUrl(from: URL, reference: string, { what }: Subject): URL {
  const url = URL.parse(reference, from.href);
  if (url !== null && (url.protocol === 'https:' || url.protocol === from.protocol)) return url;
  throw unreachable(what, 'the hub refers to a URL that is invalid or not secure', { isFinal: true });
}

async function* readBody(body: AsyncIterable<Uint8Array>, request: Request): AsyncGenerator<Uint8Array> {
  try {
    yield* body;
  } catch (error) {
    throw networkFailure(error, request);
  }
}

function networkFailure(error: unknown, { what, signal }: Request): Error {
  throwIfAborted(signal);
  if (isCopysetError(error)) return error;
  const { message, code = 'no answer' } = error as Error & { readonly code?: string };
  return unreachable(what, message || code);
}
