/**
 * CORS rules decide whether a web page from another origin may use a bucket. This file answers preflight requests and
 * computes the CORS headers of all other responses. Sources: "Using cross-origin resource sharing (CORS)", Amazon S3
 * User Guide; "CORS protocol", WHATWG Fetch Standard.
 */

import type { CallOptions } from '../../base/async/abort.ts';
import { memoize } from '../../base/collections/memoize.ts';
import { isHeaderName } from '../../base/net/header-syntax.ts';
import { checkBucketName } from '../../contracts/s3/names.ts';
import { s3Error } from './errors.ts';
import { isHubRequest, parseHubTarget } from './hub-api.ts';
import { defaultS3Limits } from './limits.ts';
import { emptyReply, type Reply } from './operation.ts';
import { type HeaderFields, parseHead, type RequestHead } from './request.ts';
import { readShortXml, type XmlElement } from './xml.ts';

const corsMethods = ['GET', 'PUT', 'HEAD', 'POST', 'DELETE'] as const;
type CorsMethod = (typeof corsMethods)[number];

export type CorsRule = {
  readonly id: string | undefined;
  /** The allowed origins. Each may contain one `*` as a wildcard. */
  readonly origins: readonly string[];
  readonly methods: readonly CorsMethod[];
  /** The allowed request headers, in lower case. Each name may contain one `*` as a wildcard. */
  readonly headers: readonly string[];
  readonly exposed: readonly string[];
  readonly maxAgeSeconds: number | undefined;
};

const maxRules = 100;
/** Anyone can send a preflight request, so its cost must stay small. */
const maxHeaderPatterns = 200;
/** Each name is compared with all patterns of the bucket. A request cannot have more headers anyway. */
const maxRequestedHeaders = defaultS3Limits.maxHeaders;
const maxIdLength = 255;

/** Parses a `<CORSConfiguration>` document. */
export function parseCors(pieces: readonly Uint8Array[]): readonly CorsRule[] {
  const document = readShortXml(pieces, 'CORSConfiguration');
  document.expectOnly('CORSRule');
  const rules = document.all('CORSRule');
  if (rules.length === 0 || rules.length > maxRules) throw malformed(`there must be 1 to ${maxRules} rules`);
  const parsed = rules.map(parseRule);
  if (parsed.flatMap(({ headers }) => headers.filter((name) => name.includes('*'))).length > maxHeaderPatterns)
    throw invalid(
      `At most ${maxHeaderPatterns} AllowedHeader elements may have a wildcard; use * to allow all headers`,
    );
  return parsed;
}

function parseRule(rule: XmlElement): CorsRule {
  rule.expectOnly('ID', 'AllowedOrigin', 'AllowedMethod', 'AllowedHeader', 'ExposeHeader', 'MaxAgeSeconds');
  const texts = (name: string) => rule.all(name).map(({ text }) => text.trim());
  const id = rule.textOf('ID');
  if (id !== undefined && id.length > maxIdLength) throw malformed(`an ID has more than ${maxIdLength} characters`);
  return {
    id,
    origins: atLeastOne(texts('AllowedOrigin'), 'AllowedOrigin').map(parseOrigin),
    methods: atLeastOne(texts('AllowedMethod'), 'AllowedMethod').map(parseMethod),
    headers: texts('AllowedHeader').map((name) => parseName(withOneStar(name, 'AllowedHeader'), 'AllowedHeader')),
    exposed: texts('ExposeHeader').map((name) => parseName(name, 'ExposeHeader')),
    maxAgeSeconds: parseMaxAge(rule.textOf('MaxAgeSeconds')?.trim()),
  };
}

function atLeastOne(texts: readonly string[], name: string): readonly string[] {
  if (texts.length === 0) throw malformed(`a rule needs <${name}>`);
  return texts;
}

function parseOrigin(origin: string): string {
  if (!/^[!-~]+$/.test(origin)) throw malformed(`AllowedOrigin "${origin}" is no origin`);
  return withOneStar(origin, 'AllowedOrigin');
}

function parseMethod(method: string): CorsMethod {
  const known = corsMethods.find((each) => each === method);
  if (known === undefined)
    throw invalid(`Found unsupported HTTP method in CORS config. Unsupported method is ${method}`);
  return known;
}

function withOneStar(text: string, name: string): string {
  if (text.split('*').length > 2) throw invalid(`${name} "${text}" can not have more than one wildcard`);
  return text;
}

/** Parses a header name. The name is later copied into responses, so it may contain only HTTP token characters. */
function parseName(name: string, element: string): string {
  if (!isHeaderName(name)) throw malformed(`${element} "${name}" is no header name`);
  return element === 'ExposeHeader' ? name : name.toLowerCase();
}

function parseMaxAge(text: string | undefined): number | undefined {
  if (text === undefined) return undefined;
  if (!/^\d{1,9}$/.test(text)) throw malformed('MaxAgeSeconds must be a number of seconds');
  return Number(text);
}

export type CorsHeaders = Readonly<Record<string, string>>;

/** Answers a preflight request. `rules` is undefined if the bucket has no CORS rules or does not exist. */
export function answerPreflight(rules: readonly CorsRule[] | undefined, headers: HeaderFields): CorsHeaders {
  const origin = headers.get('origin');
  if (origin === undefined) throw invalid('Insufficient information. Origin request header needed.');
  const method = headers.get('access-control-request-method');
  if (!corsMethods.some((each) => each === method)) {
    throw invalid(`Invalid Access-Control-Request-Method: ${method ?? 'null'}`);
  }
  if (rules === undefined) throw s3Error('AccessForbidden', 'CORSResponse: CORS is not enabled for this bucket.');
  const requested = parseRequestedHeaders(headers.get('access-control-request-headers'));
  const rule = rules.find(
    (each) => allows(each, origin, method) && requested.every((name) => allowsHeader(each, name)),
  );
  if (rule === undefined) {
    throw s3Error(
      'AccessForbidden',
      'CORSResponse: This CORS request is not allowed: no rule of the bucket has its origin, method and headers.',
    );
  }
  return {
    ...grant(rule, origin),
    ...(requested.length === 0 ? {} : { 'access-control-allow-headers': requested.join(', ') }),
    ...(rule.maxAgeSeconds === undefined ? {} : { 'access-control-max-age': String(rule.maxAgeSeconds) }),
  };
}

/** The CORS headers for the response to a request with this method and origin; empty if no rule matches. */
export function corsHeaders(rules: readonly CorsRule[] | undefined, method: string, origin: string): CorsHeaders {
  const rule = rules?.find((each) => allows(each, origin, method));
  return rule === undefined ? {} : grant(rule, origin);
}

function parseRequestedHeaders(value: string | undefined): readonly string[] {
  const names = (value ?? '').split(',').map((name) => name.trim().toLowerCase());
  const requested = names.filter((name) => name !== '');
  if (requested.length > maxRequestedHeaders)
    throw invalid(`Access-Control-Request-Headers may name at most ${maxRequestedHeaders} headers`);
  if (!requested.every((name) => isHeaderName(name))) throw invalid('Invalid Access-Control-Request-Headers');
  return requested;
}

function allows({ origins, methods }: CorsRule, origin: string, method: string | undefined): boolean {
  return matcherOf(origins)(origin) && methods.some((each) => each === method);
}

function allowsHeader({ headers }: CorsRule, name: string): boolean {
  return matcherOf(headers)(name);
}

/** Returns a function that says whether a text matches one of the patterns. */
const matcherOf = memoize((patterns: readonly string[]) => {
  const exact = new Set(patterns);
  const starred = patterns.filter((pattern) => pattern.includes('*')).map((pattern) => pattern.split('*'));
  return (text: string) =>
    exact.has(text) ||
    starred.some(
      ([before = '', after = '']) =>
        text.length >= before.length + after.length && text.startsWith(before) && text.endsWith(after),
    );
});

/** Returns the headers that grant access. Credentials are allowed only if the rule does not list `*` as an origin. */
function grant(rule: CorsRule, origin: string): CorsHeaders {
  const isForAll = rule.origins.includes('*');
  return {
    'access-control-allow-origin': isForAll ? '*' : origin,
    ...(isForAll ? {} : { 'access-control-allow-credentials': 'true' }),
    'access-control-allow-methods': rule.methods.join(', '),
    ...(rule.exposed.length === 0 ? {} : { 'access-control-expose-headers': rule.exposed.join(', ') }),
    vary: 'Origin, Access-Control-Request-Headers, Access-Control-Request-Method',
  };
}

function invalid(message: string) {
  return s3Error('InvalidRequest', message);
}

function malformed(why: string) {
  return s3Error('MalformedXML', `The CORS configuration is not valid: ${why}`);
}

/**
 * Reads the CORS rules of a bucket. Returns undefined if the bucket has no rules or does not exist, and rejects if the
 * rules cannot be read.
 */
export type CorsOf = (bucket: string, options: CallOptions) => Promise<readonly CorsRule[] | undefined>;

export type CrossOriginOptions = {
  /** Reads the CORS rules of a bucket. If this option is missing, no bucket has CORS rules. */
  readonly corsOf?: CorsOf | undefined;
  readonly domains?: readonly string[] | undefined;
};

/** Applies the CORS rules of a bucket to requests, before any body is read. */
export class CrossOrigin {
  readonly #corsOf: CorsOf;
  readonly #domains: readonly string[];

  constructor({ corsOf, domains }: CrossOriginOptions) {
    this.#corsOf = corsOf ?? (async () => undefined);
    this.#domains = domains ?? [];
  }

  /** Answers preflight requests (OPTIONS). */
  async preflight(head: RequestHead, options: CallOptions): Promise<Reply> {
    const headers = answerPreflight(await this.#rules(head, options), head.headers);
    return emptyReply(200, headers);
  }

  /** Returns the CORS headers for the response to this request. Error responses get them too. */
  async headersFor(head: RequestHead, options: CallOptions): Promise<CorsHeaders> {
    const origin = head.headers.get('origin');
    if (origin === undefined || head.method === 'OPTIONS') return {};
    return corsHeaders(await this.#rules(head, options), head.method, origin);
  }

  async #rules(head: RequestHead, options: CallOptions): Promise<readonly CorsRule[] | undefined> {
    if (isHubRequest(head, this.#domains)) {
      const { bucket } = parseHubTarget(head.target);
      checkBucketName(bucket);
      return await this.#corsOf(bucket, options);
    }
    const { target } = parseHead(head, this.#domains);
    return target.level === 'service' ? undefined : await this.#corsOf(target.bucket, options);
  }
}
