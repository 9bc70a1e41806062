/**
 * The values of the condition keys that describe the sender of a request and its signature. Sources: "AWS global
 * condition context keys", AWS IAM User Guide; "Amazon S3 Signature Version 4 Authentication Specific Policy Keys".
 */

import { memoize } from '../../base/collections/memoize.ts';
import { plainAddress } from '../../base/net/ip-range.ts';
import { type ConditionValues, type RequestContext, type SenderKey, unread } from '../../contracts/policy/action.ts';
import type { StepBudget } from '../../contracts/policy/step-budget.ts';
import { isExistingTagKey, isTagKey, tagValue } from '../../contracts/policy/tag-keys.ts';
import { parseAmzDate } from '../../contracts/s3/sigv4/canonical.ts';
import { rootArn } from '../../store/access/credentials.ts';
import { headerText } from './request.ts';
import type { Authenticated } from './signature/authenticate.ts';
import type { Client } from './trusted-proxies.ts';

export type Sender = Authenticated & {
  readonly client: Client;
  readonly nowMs: number;
  readonly accountId: string;
  /** The budget for all policies and patterns of the request. */
  readonly steps: StepBudget;
};

/**
 * Returns the context in which policy conditions are evaluated for one permission of a request. `awaitsBody` says that
 * the tags or the lock that the request sets are not known yet.
 */
export function contextOf(sender: Sender, values: ConditionValues, awaitsBody = false): RequestContext {
  const read: RequestContext = (key) => {
    if (isSenderKey(key))
      return valuesOf(sender).getOrInsertComputed(key, () => ({ value: readers[key](sender) })).value;
    if (awaitsBody && (isTagKey(key) ? !isExistingTagKey(key) : key.startsWith('s3:object-lock-'))) return unread;
    return isTagKey(key) ? tagValue(key, values) : values[key];
  };
  return Object.assign(read, { steps: sender.steps });
}

/** Each value is computed once, because decoding a long header costs far more than a condition is charged. */
const valuesOf = memoize<Sender, Map<SenderKey, { readonly value: ReturnType<Reader> }>>(() => new Map());

/** Explains a refusal if a policy has tested the address of a request that was passed on. */
export function proxyAdvice(sender: Sender): string | undefined {
  if (sender.client.otherAddresses === undefined || !valuesOf(sender).has('aws:SourceIp')) return undefined;
  return 'Conditions on aws:SourceIp must admit both an edge and its client, and a proxy must be in trusted-proxies';
}

function isSenderKey(key: string): key is SenderKey {
  return Object.hasOwn(readers, key);
}

type Reader = (sender: Sender) => string | readonly string[] | undefined;

const readers: Readonly<Record<SenderKey, Reader>> = {
  'aws:CurrentTime': ({ nowMs }) => new Date(nowMs).toISOString(),
  'aws:EpochTime': ({ nowMs }) => String(Math.floor(nowMs / 1000)),
  'aws:PrincipalAccount': ({ identity, accountId }) => (identity.kind === 'anonymous' ? 'anonymous' : accountId),
  'aws:PrincipalArn': ({ identity, accountId }) => {
    if (identity.kind === 'anonymous') return undefined;
    if (identity.kind === 'role') return identity.roles[0].arn;
    return identity.kind === 'root' ? rootArn(accountId) : identity.users[0].arn;
  },
  'aws:PrincipalType': ({ identity }) => principalTypes[identity.kind],
  'aws:Referer': header('referer'),
  'aws:ResourceAccount': ({ accountId }) => accountId,
  'aws:SecureTransport': ({ client }) => String(client.isSecure),
  'aws:SourceIp': ({ client: { address, otherAddresses } }) =>
    otherAddresses === undefined ? plainAddress(address) : [address, ...otherAddresses].map(plainAddress),
  'aws:UserAgent': header('user-agent'),
  'aws:userid': ({ identity, accountId }) => {
    if (identity.kind === 'anonymous') return 'anonymous';
    if (identity.kind === 'role') return `${identity.roles[0].accessKeyId}:${identity.session?.userId}`;
    return identity.kind === 'root' ? accountId : identity.accessKeyId;
  },
  'aws:username': ({ identity }) => (identity.kind === 'user' ? identity.users[0].name : undefined),
  's3:authType': ({ head, identity, formSizes }) => {
    if (identity.kind === 'anonymous') return undefined;
    if (formSizes !== undefined) return 'POST';
    return head.headers.has('authorization') ? 'REST-HEADER' : 'REST-QUERY-STRING';
  },
  's3:ResourceAccount': ({ accountId }) => accountId,
  // `seed` exists only for Signature Version 4. AWS defines the age of a Version 2 signature as 0.
  's3:signatureAge': ({ identity, seed, nowMs }) => {
    if (identity.kind === 'anonymous') return undefined;
    return String(Math.max(0, nowMs - (parseAmzDate(seed?.amzDate ?? '') ?? nowMs)));
  },
  's3:signatureversion': ({ identity, seed }) => {
    if (identity.kind === 'anonymous') return undefined;
    return seed === undefined ? 'AWS' : 'AWS4-HMAC-SHA256';
  },
  // A proxy does not report its client's version, so the oldest one that Copyset and its proxies accept is assumed.
  's3:TlsVersion': ({ client }) => (client.isSecure ? (client.tlsVersion ?? '1.2') : undefined),
  's3:x-amz-content-sha256': signedPayload,
};

/**
 * Policies forbid unsigned bodies by testing for UNSIGNED-PAYLOAD, so every body that no signature covers has that
 * value, whatever the headers say. A read has a payload only in the sense of a Version 4 signature.
 */
function signedPayload({ head, identity, mode, seed }: Sender): string | undefined {
  if (seed === undefined && (head.method === 'GET' || head.method === 'HEAD')) return undefined;
  const isUnsigned =
    identity.kind === 'anonymous' || mode.kind === 'unsigned' || mode.kind === 'unsigned-chunks-trailer';
  return isUnsigned ? 'UNSIGNED-PAYLOAD' : head.headers.get('x-amz-content-sha256');
}

const principalTypes = { root: 'Account', user: 'User', role: 'AssumedRole', anonymous: 'Anonymous' } as const;

/** Returns a reader for a header. Policies compare text, so the header's bytes are decoded if they are valid UTF-8. */
function header(name: string): Reader {
  return ({ head }) => {
    const value = head.headers.get(name);
    return value === undefined ? undefined : (headerText(value) ?? value);
  };
}
