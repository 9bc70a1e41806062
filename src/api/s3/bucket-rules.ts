/** The policies, ACLs and CORS rules of buckets, read from the store for every request that needs them. */

import type { CallOptions } from '../../base/async/abort.ts';
import { Steps } from '../../base/async/steps.ts';
import { utf8 } from '../../base/bytes.ts';
import { systemClock } from '../../base/clock.ts';
import { BoundedMap } from '../../base/collections/bounded-map.ts';
import { isCopysetError } from '../../base/errors.ts';
import { type Policy, parsePolicy, type Statement } from '../../contracts/policy/policy.ts';
import { newPublicAccessBlock } from '../../contracts/s3/acl.ts';
import type { BucketDocuments, ObjectStore } from '../../store/object/store.ts';
import type { AccessOf } from './bucket-policies.ts';
import { type CorsOf, parseCors } from './cors.ts';
import { s3Error } from './errors.ts';
import { readShortXml } from './xml.ts';

const maxOrdinaryCorsLength = 4096;

export function bucketRules(store: ObjectStore): { readonly accessOf: AccessOf; readonly corsOf: CorsOf } {
  const policies = new ParsedDocuments((text, bucket) => parsePolicy(text, bucket, { isStored: true }));
  const blocks = new ParsedDocuments((text) => parsePublicAccessBlock(text));
  // Most buckets have the same block. It is parsed once, because they would not all fit into the cache.
  const usualBlock = parsePublicAccessBlock(newPublicAccessBlock);
  const blockOf = (bucket: string, text: string) =>
    text === newPublicAccessBlock ? usualBlock : blocks.of(bucket, text);
  const rules = new ParsedDocuments((text) => parseCors([utf8(text)]));
  return {
    accessOf: async (bucket, options) => {
      const info = await store.headBucket(bucket, options);
      const { documents, acl, ownership, replicaOf, sites, ownSite, writers, isRootOnly } = info;
      const { policy, publicAccessBlock } = documents;
      const block = publicAccessBlock === undefined ? undefined : blockOf(bucket, publicAccessBlock);
      const hasObjectAcls = ownership !== 'BucketOwnerEnforced' && block?.IgnorePublicAcls !== true;
      const parsed = policy === undefined ? undefined : policies.of(bucket, policy);
      const isRestricted = parsed !== undefined && block?.RestrictPublicBuckets === true;
      return {
        id: info.id,
        policy: isRestricted ? restrictToUsers(parsed) : parsed,
        acl: hasObjectAcls ? acl : 'private',
        hasObjectAcls,
        replicaOf,
        sites,
        ownSite,
        writers,
        isRootOnly,
      };
    },
    corsOf: async (bucket, options) => {
      const cors = (await documentsOf(store, bucket, options))?.cors;
      if (cors === undefined) return undefined;
      // A tenant with many buckets can defeat the cache, so that every request parses a document.
      const steps = cors.length > maxOrdinaryCorsLength ? new Steps(systemClock) : undefined;
      if (steps?.isPauseDue()) await steps.pause(options);
      return rules.of(bucket, cors);
    },
  };
}

async function documentsOf(
  store: ObjectStore,
  bucket: string,
  options: CallOptions,
): Promise<BucketDocuments | undefined> {
  try {
    return (await store.headBucket(bucket, options)).documents;
  } catch (error) {
    if (isCopysetError(error, 'not_found')) return undefined; // A missing bucket has no rules.
    throw error;
  }
}

type DocumentParser<T> = (text: string, bucket: string) => T;

/** The maximum number of buckets in one cache. The oldest entry is evicted first. */
const maxCachedBuckets = 64;

/**
 * Caches parsed bucket documents. Parsing a policy takes longer than serving a request, so a document is parsed again
 * only when its text has changed.
 */
export class ParsedDocuments<T> {
  readonly #parse: DocumentParser<T>;
  readonly #cache = new BoundedMap<string, { readonly text: string; readonly parsed: T }>(maxCachedBuckets);

  constructor(parse: DocumentParser<T>) {
    this.#parse = parse;
  }

  /** Returns the parsed document. Throws if the text is invalid. */
  of(bucket: string, text: string): T {
    const cached = this.#cache.get(bucket);
    if (cached?.text === text) return cached.parsed;
    const parsed = this.#parse(text, bucket);
    this.#cache.set(bucket, { text, parsed });
    return parsed;
  }
}

/**
 * The settings that keep a bucket from becoming public. Source: "Blocking public access to your Amazon S3 storage",
 * Amazon S3 User Guide.
 */
const settings = ['BlockPublicAcls', 'IgnorePublicAcls', 'BlockPublicPolicy', 'RestrictPublicBuckets'] as const;

type PublicAccessBlock = Readonly<Record<(typeof settings)[number], boolean>>;

/** A setting that the document leaves out has its value in `defaults`, or is false. */
export function parsePublicAccessBlock(text: string, defaults: Partial<PublicAccessBlock> = {}): PublicAccessBlock {
  const document = readShortXml([utf8(text)], 'PublicAccessBlockConfiguration');
  document.expectOnly(...settings);
  const values = settings.map((name) => {
    const value = document.textOf(name)?.trim().toLowerCase() ?? String(defaults[name] ?? false);
    if (value !== 'true' && value !== 'false') throw s3Error('MalformedXML', `${name} must be true or false`);
    return [name, value === 'true'] as const;
  });
  return Object.fromEntries(values) as PublicAccessBlock;
}

export function ignoresPublicAcls({ publicAccessBlock }: BucketDocuments): boolean {
  return publicAccessBlock !== undefined && parsePublicAccessBlock(publicAccessBlock).IgnorePublicAcls;
}

/**
 * Whether a policy allows anything to everyone. Conditions are ignored, so a conditional grant also counts as public.
 */
export function isPublic({ statements }: Policy): boolean {
  return statements.some(allowsEverybody);
}

/** Returns a policy in which the grants to everyone apply only to the access keys of this store. */
function restrictToUsers({ statements }: Policy): Policy {
  return {
    statements: statements.map((each) => (allowsEverybody(each) ? { ...each, principals: ['users'] } : each)),
  };
}

function allowsEverybody({ effect, principals }: Statement): boolean {
  return effect === 'Allow' && principals.includes('*');
}
