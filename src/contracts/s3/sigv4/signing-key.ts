/**
 * Signing keys. Deriving one takes four HMACs, so keys that were used successfully are cached. The string to sign is
 * short, so its HMAC is computed with two one-shot hashes. That is three times as fast as an `Hmac` object and creates
 * no garbage.
 */
import { hash } from 'node:crypto';
import { hex, utf8 } from '../../../base/bytes.ts';
import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import { hmacSha256, sha256 } from '../../../base/hash/hash.ts';
import { type Scope, scopeText } from './canonical.ts';

const blockBytes = 64;
const digestBytes = 32;
/** The space for text in a key's reusable buffer. A longer text gets a temporary buffer. */
const bufferedTextBytes = 512;
const maxBytesPerCharacter = 3;

/** HMAC-SHA-256 (RFC 2104) with a key of 32 bytes. */
export class SigningKey {
  readonly #inner = Buffer.alloc(blockBytes + bufferedTextBytes, 0x36);
  readonly #outer = Buffer.alloc(blockBytes + digestBytes, 0x5c);

  constructor(key: Uint8Array) {
    for (const [at, byte] of key.entries()) {
      this.#inner[at] = byte ^ 0x36;
      this.#outer[at] = byte ^ 0x5c;
    }
  }

  sign(text: string): Uint8Array {
    return Buffer.from(this.signAsHex(text), 'hex');
  }

  signAsHex(text: string): string {
    const fits = text.length * maxBytesPerCharacter <= bufferedTextBytes;
    const inner = fits ? this.#inner : Buffer.alloc(blockBytes + text.length * maxBytesPerCharacter);
    if (!fits) this.#inner.copy(inner, 0, 0, blockBytes);
    const bytes = inner.write(text, blockBytes);
    const digest = hash('sha256', inner.subarray(0, blockBytes + bytes), 'binary');
    for (let at = 0; at < digestBytes; at++) this.#outer[blockBytes + at] = digest.charCodeAt(at);
    return hash('sha256', this.#outer, 'hex');
  }
}

export function deriveSigningKey(secret: string, scope: Scope): SigningKey {
  const steps = [scope.date, scope.region, scope.service ?? 's3', 'aws4_request'];
  return new SigningKey(steps.reduce((key, text) => hmacSha256(key, utf8(text)), utf8(`AWS4${secret}`)));
}

/**
 * A cache of signing keys that evicts the oldest key. Call `keep` only after a key has verified a signature, so that
 * invalid requests cannot evict good keys.
 */
export class SigningKeyCache {
  readonly #keys: BoundedMap<string, SigningKey>;
  #latest: (Scope & { readonly secret: string; readonly key: SigningKey }) | undefined;

  constructor(capacity: number) {
    this.#keys = new BoundedMap(capacity);
  }

  get size(): number {
    return this.#keys.size;
  }

  find(secret: string, scope: Scope): SigningKey {
    return this.#latestFor(secret, scope) ?? this.#keys.get(cacheKey(secret, scope)) ?? deriveSigningKey(secret, scope);
  }

  keep(secret: string, scope: Scope, key: SigningKey): void {
    if (this.#latest?.key === key) return;
    this.#latest = { ...scope, secret, key };
    const id = cacheKey(secret, scope);
    if (!this.#keys.has(id)) this.#keys.set(id, key);
  }

  /** Returns the most recently verified key if it matches. This shortcut avoids building a cache key. */
  #latestFor(secret: string, { date, region, service }: Scope): SigningKey | undefined {
    const latest = this.#latest;
    const fits = latest?.secret === secret && latest.date === date && latest.region === region;
    return fits && latest.service === service ? latest.key : undefined;
  }
}

/** The cache key contains the secret instead of the access key id, so that a new secret never finds an old entry. */
function cacheKey(secret: string, scope: Scope): string {
  return `${secret}\n${scopeText(scope)}`;
}

/** The signature and signing parameters of a request, from which its chain of chunk signatures starts. */
export type ChunkSeed = {
  readonly key: Pick<SigningKey, 'sign'>;
  readonly amzDate: string;
  readonly scope: string;
  /** 64 hex digits. */
  readonly signature: string;
};

/** The value of x-amz-content-sha256 for a body in signed chunks. */
export const signedChunksPayload = 'STREAMING-AWS4-HMAC-SHA256-PAYLOAD';

const emptyHash = hex(sha256());

/**
 * Signatures of a body that is sent in signed chunks. Each signature includes the previous one, starting with that of
 * the request, so chunks cannot be changed, dropped, reordered or added. Sources: "Signature Calculations ...
 * Transferring Payload in Multiple Chunks" and "... Trailing Headers", Amazon S3 API reference.
 */
export class ChunkChain {
  readonly #seed: ChunkSeed;
  #previous: string;

  constructor(seed: ChunkSeed) {
    this.#seed = seed;
    this.#previous = seed.signature;
  }

  /** The signature of the next chunk, given the SHA-256 of its data. */
  sign(digest: Uint8Array): Uint8Array {
    return this.#continue('AWS4-HMAC-SHA256-PAYLOAD', [emptyHash, hex(digest)]);
  }

  /** The signature of the trailers, given the SHA-256 of all lines `name:value\n`. */
  signTrailers(digest: Uint8Array): Uint8Array {
    return this.#continue('AWS4-HMAC-SHA256-TRAILER', [hex(digest)]);
  }

  #continue(algorithm: string, hashes: readonly string[]): Uint8Array {
    const { key, amzDate, scope } = this.#seed;
    const signature = key.sign([algorithm, amzDate, scope, this.#previous, ...hashes].join('\n'));
    this.#previous = hex(signature);
    return signature;
  }
}
