/** Verifies the signature of a request. A request may use only one method of authentication. */

import type { CallOptions } from '../../../base/async/abort.ts';
import { fromUtf8 } from '../../../base/bytes.ts';
import type { Clock } from '../../../base/clock.ts';
import { isWellFormedKeyId } from '../../../contracts/s3/access-key-syntax.ts';
import {
  canonicalRequest,
  parseAmzDate,
  percentDecode,
  scopeText,
  stringToSign,
} from '../../../contracts/s3/sigv4/canonical.ts';
import { type ChunkSeed, SigningKeyCache } from '../../../contracts/s3/sigv4/signing-key.ts';
import {
  anonymous,
  type Credential,
  type Credentials,
  hasEnded,
  type Identity,
} from '../../../store/access/credentials.ts';
import { CredentialFinder } from '../../../store/access/temporary-credentials.ts';
import { s3Error } from '../errors.ts';
import type { Form, SizeRange } from '../form/form.ts';
import { parseFormSignature, signPolicyV2 } from '../form/form-signature.ts';
import { checkPolicy } from '../form/post-policy.ts';
import type { SignedRequest } from '../request.ts';
import { bucketOfHost, type HeaderFields, type RequestHead } from '../request.ts';
import {
  credentialText,
  HeaderSignatureParser,
  idInCredential,
  type ParsedSignature,
  type PayloadMode,
  parsePayloadMode,
} from './parse-signature.ts';
import {
  isPresigned,
  isPresignedV2,
  parseQuerySignature,
  parseQuerySignatureV2,
  signedForm,
  verifyV2,
  withLiftedHeaders,
  withoutSignatureV2,
} from './presigned.ts';

export type Authenticated = SignedRequest & {
  readonly identity: Identity;
  readonly mode: PayloadMode;
  readonly seed: ChunkSeed | undefined;
  /** Set for a signature of Version 4 in a header or a query. */
  readonly signedHeaders?: readonly string[] | undefined;
  /** Set for a signed form: the sizes that its policy allows. */
  readonly formSizes?: SizeRange;
};

type Proof = Omit<Authenticated, keyof SignedRequest>;

export type AuthenticatorOptions = {
  readonly credentials: Credentials;
  readonly clock: Clock;
  /** The domains whose subdomains are bucket names, in lower case and without a port. */
  readonly domains?: readonly string[] | undefined;
  /** Whether presigned URLs may use Signature Version 2; `on` by default. */
  readonly signatureV2?: 'on' | 'off' | undefined;
  /** The service for which Authorization headers must be signed; `s3` by default. */
  readonly service?: string;
};

export class Authenticator {
  readonly #credentials: CredentialFinder;
  readonly #clock: Clock;
  readonly #domains: readonly string[];
  readonly #acceptsV2: boolean;
  readonly #keys = new SigningKeyCache(1024);
  readonly #parser: HeaderSignatureParser;

  constructor(options: AuthenticatorOptions) {
    this.#credentials = new CredentialFinder(options);
    this.#clock = options.clock;
    this.#parser = new HeaderSignatureParser(options.service);
    this.#domains = options.domains ?? [];
    this.#acceptsV2 = options.signatureV2 !== 'off';
  }

  /** Identifies the sender and returns the request without its signature parameters. */
  async authenticate(request: SignedRequest, options: CallOptions = {}): Promise<Authenticated> {
    const { head, query } = request;
    const byHeader = head.headers.has('authorization');
    const byQuery = isPresigned(query);
    const byQueryV2 = isPresignedV2(query);
    if (Number(byHeader) + Number(byQuery) + Number(byQueryV2) > 1) {
      throw s3Error(
        'InvalidArgument',
        'Only one method of authentication may be used: the Authorization header or the query',
      );
    }
    if (byQueryV2) return await this.#presignedV2(request, options);
    if (byQuery) return await this.#presigned(request, options);
    if (!byHeader) return { ...request, identity: anonymous, mode: modeWithoutSeed(head), seed: undefined };
    const parsed = this.#parser.read(head, this.#clock.wallMs());
    const { identity, mode, seed, signedHeaders } = await this.#verify(head, withToken(parsed, head.headers), options);
    return { head, query, identity, mode, seed, signedHeaders };
  }

  /**
   * Returns the present identity of an anonymous sender, or of one with an Authorization header. Rejects if the key no
   * longer works. The age of the signature does not count, because a request may take longer than that allows.
   */
  async identifyAgain({ head, identity, seed }: Authenticated, options: CallOptions): Promise<Identity> {
    if (identity.kind === 'anonymous') return identity;
    const parsed = this.#parser.read(head, parseAmzDate(seed?.amzDate ?? '') ?? this.#clock.wallMs());
    return (await this.#verify(head, withToken(parsed, head.headers), options)).identity;
  }

  /** Identifies the sender of a request with an Authorization header, whose body has been read already. */
  async authenticateWithBody(head: RequestHead, bodySha256: string, options: CallOptions): Promise<Authenticated> {
    const parsed = this.#parser.read(head, this.#clock.wallMs(), bodySha256);
    return { head, query: new Map(), ...(await this.#verify(head, withToken(parsed, head.headers), options)) };
  }

  /**
   * Identifies the sender of a form, and checks the form's policy.
   */
  async authenticateForm({ head, query }: SignedRequest, form: Form, options: CallOptions): Promise<Authenticated> {
    const parsed = parseFormSignature(form, this.#clock.wallMs());
    const unsigned = { head, query, mode: { kind: 'unsigned' }, seed: undefined } as const;
    if (parsed === undefined) return { ...unsigned, identity: anonymous };
    const { policy, signature, version4 } = parsed;
    if (version4 === undefined) this.#requireV2();
    const sessionToken = form.fields.get(tokenField);
    const credential = await this.#credentials.find({ accessKeyId: parsed.accessKeyId, sessionToken }, options);
    if (credential === undefined) throw s3Error('InvalidAccessKeyId');
    const { identity, secretAccessKey } = credential;
    const seed = version4 && {
      key: this.#keys.find(secretAccessKey, version4.scope),
      amzDate: version4.amzDate,
      scope: scopeText(version4.scope),
      signature,
    };
    const expected = seed?.key.signAsHex(policy) ?? signPolicyV2(secretAccessKey, policy);
    if (!sameSignature(expected, signature)) throw s3Error('SignatureDoesNotMatch');
    refuseEnded(credential, version4?.amzDate);
    const formSizes = checkPolicy(form, this.#clock.wallMs());
    return { ...unsigned, identity, seed, formSizes };
  }

  #requireV2(): void {
    if (this.#acceptsV2) return;
    throw s3Error('InvalidRequest', 'This server does not accept Signature Version 2; sign with Version 4');
  }

  async #presigned({ head, query }: SignedRequest, options: CallOptions): Promise<Authenticated> {
    const effective = withLiftedHeaders(head, query);
    const { headers } = effective.head;
    const parsed = parseQuerySignature(query, headers.get('x-amz-content-sha256'), this.#clock.wallMs());
    const proof = await this.#verify(signedForm(head), withToken(parsed, headers), { ...options, isPresigned: true });
    return { ...effective, ...proof };
  }

  async #presignedV2(request: SignedRequest, options: CallOptions): Promise<Authenticated> {
    this.#requireV2();
    const parsed = parseQuerySignatureV2(request.query, this.#clock.wallMs());
    const effective = withoutSignatureV2(request);
    const { headers } = effective.head;
    const mode = modeWithoutSeed(effective.head);
    const credential = await this.#credentials.find(withToken(parsed, headers), options);
    if (credential === undefined) throw s3Error('InvalidAccessKeyId');
    const hostBucket = bucketOfHost(headers.all('host'), request.head.forwarded?.domains ?? this.#domains);
    verifyV2(effective, parsed, { secret: credential.secretAccessKey, hostBucket });
    refuseEnded(credential, undefined);
    return { ...effective, identity: credential.identity, mode, seed: undefined };
  }

  /** Verifies a Version 4 signature. */
  async #verify(head: RequestHead, parsed: ParsedSignature, options: VerifyOptions): Promise<Proof> {
    const { amzDate, signature, signedHeaders, payloadHash } = parsed;
    const mode = parsePayloadMode(payloadHash);
    checkSignedHeaders(head.headers, signedHeaders);
    const credential = await this.#credentials.find(parsed, options);
    if (credential === undefined) throw s3Error('InvalidAccessKeyId');
    const { identity, secretAccessKey } = credential;
    const scope = scopeText(parsed.scope);
    const key = this.#keys.find(secretAccessKey, parsed.scope);
    const isSigned = (form: RequestHead) => {
      const text = stringToSign(amzDate, scope, canonicalRequest(form, signedHeaders, payloadHash));
      return sameSignature(key.signAsHex(text), signature);
    };
    if (!isSigned(head) && !isSigned(withPlainSlashes(head))) throw s3Error('SignatureDoesNotMatch');
    if (options.isPresigned === true) refuseEnded(credential, amzDate);
    this.#keys.keep(secretAccessKey, parsed.scope, key);
    return { identity, mode, seed: { key, amzDate, scope, signature }, signedHeaders };
  }
}

type VerifyOptions = CallOptions & { readonly isPresigned?: boolean };

/** Version 2 has no `amzDate`, so its new signatures cannot be told from those that have ended. */
function refuseEnded(credential: Credential, amzDate: string | undefined): void {
  if (!hasEnded(credential, amzDate === undefined ? undefined : parseAmzDate(amzDate))) return;
  throw s3Error(
    'AccessDenied',
    amzDate === undefined
      ? 'A key that was disabled once cannot use Signature Version 2; sign with Version 4 (s3v4), or use a new key'
      : 'The access key has been disabled since this request was signed; sign it again',
  );
}

const tokenField = 'x-amz-security-token';

function withToken<C extends object>(parsed: C, headers: HeaderFields): C {
  const sessionToken = headers.get(tokenField);
  return sessionToken === undefined ? parsed : { ...parsed, sessionToken };
}

/**
 * Decodes the encoded slashes in the path. For `/b/a%2Fb`, the AWS SDKs sign the path as sent, while aws4fetch signs
 * `/b/a/b`. Both paths name the same key, so either signature authenticates the same request.
 */
function withPlainSlashes(head: RequestHead): RequestHead {
  return { ...head, target: head.target.replace(/^[^?]*/, (path) => path.replaceAll(/%2F/gi, '/')) };
}

/**
 * Returns the payload mode of a request that has no Version 4 signature. Signed chunks are refused, because their
 * signatures are chained to a Version 4 signature.
 */
function modeWithoutSeed(head: RequestHead): PayloadMode {
  const mode = parsePayloadMode(head.headers.get('x-amz-content-sha256') ?? 'UNSIGNED-PAYLOAD');
  if (mode.kind === 'signed-chunks' || mode.kind === 'signed-chunks-trailer') throw s3Error('AccessDenied');
  return mode;
}

/** Compares two signatures in constant time, so that timing does not reveal which digits are correct. */
export function sameSignature(expected: string, given: string): boolean {
  let difference = expected.length ^ given.length;
  for (let at = 0; at < expected.length; at++) difference |= expected.charCodeAt(at) ^ given.charCodeAt(at);
  return difference === 0;
}

/** Unsigned `x-amz-*` headers are refused, because an attacker could have added them. */
function checkSignedHeaders(headers: HeaderFields, signed: readonly string[]): void {
  const unsigned: string[] = signed.includes('host') ? [] : ['host'];
  for (const name of headers.names) if (name.startsWith('x-amz-') && !signed.includes(name)) unsigned.push(name);
  if (unsigned.length > 0) throw s3Error('AccessDenied', `These headers must be signed: ${unsigned.join(', ')}`);
  const absent = signed.filter((name) => !headers.has(name));
  if (absent.length > 0) throw s3Error('SignatureDoesNotMatch', `Signed headers are missing: ${absent.join(', ')}`);
  headers.required('host');
}

/**
 * Returns the unverified access key id that a request names, if any. The audit log and the load limiter use it, but it
 * is never used for authorization.
 */
export function unverifiedAccessKeyId({ target, headers }: RequestHead): string | undefined {
  const [header = ''] = headers.all('authorization');
  const inHeader = /Credential=([^,]{1,256})/.exec(header)?.[1];
  const id = inHeader === undefined ? idInQuery(target) : idInCredential(credentialText(inHeader));
  return isWellFormedKeyId(id) ? id : undefined;
}

function idInQuery(target: string): string {
  const [, name, value = ''] = /[?&](X-Amz-Credential|AWSAccessKeyId)=([^&]{1,640})/i.exec(target) ?? [];
  if (name === undefined) return '';
  const text = fromUtf8(percentDecode(value) ?? new Uint8Array()) ?? '';
  return name.toLowerCase() === 'awsaccesskeyid' ? text : idInCredential(text);
}
