/**
 * What the mixed clients change and read: objects, the names of buckets, access keys and quotas. Each subject is a
 * register for the linearizability checker. All reads use the S3 API, because that is where the pair promises current
 * answers.
 */
import { isCopysetError } from '../../../../src/base/errors.ts';
import { pick, type Random } from '../../../../src/base/random.ts';
import type { AdminClient } from '../../../../src/clients/admin/client.ts';
import type { Operation } from '../../../store/linearizability/checker.ts';
import { type Ask, findText, type S3Target } from '../../../support/client.ts';

/** The bucket that exists from the beginning. */
export const bucket = 'runs';

export type Key = Pick<S3Target, 'accessKeyId' | 'secretAccessKey'>;

/** `code` is `OK` or the code of an error. */
export type Answer = { readonly code: string; readonly text: string };

/** One node, as a client sees it. */
export type Entrance = {
  /** Uses the root key by default. */
  s3(ask: Ask, key?: Key): Promise<Answer>;
  admin(call: (admin: AdminClient, options: { readonly signal: AbortSignal }) => Promise<unknown>): Promise<Answer>;
};

export type Fact = Pick<Operation, 'kind' | 'value' | 'onlyIf'> & { readonly register: string };

export type Request = {
  readonly title: string;
  readonly send: (entrance: Entrance) => Promise<Answer>;
  /** What each answer proves, by its code. Any other answer is an error. */
  readonly proves: Readonly<Record<string, (text: string) => readonly Fact[]>>;
  /** What may have happened after an error. */
  readonly effect?: Fact;
};

export type Subject = {
  /** Its changes, in order. Each is repeated until it gets an answer that is not an error. */
  readonly changes: readonly Request[];
  readonly reads: readonly Request[];
};

const read = (register: string, value?: string): Fact => ({ register, kind: 'read', value });
const write = (register: string, value?: string): Fact => ({ register, kind: 'write', value });

/**
 * The code of the error which says that a revocation is in force here, but that the other site has not confirmed it.
 */
export const unconfirmed = 'unconfirmed';

export async function answerOf(calling: Promise<unknown>): Promise<Answer> {
  try {
    await calling;
    return { code: 'OK', text: '' };
  } catch (error) {
    if (!isCopysetError(error)) throw error;
    return { code: error.details.unconfirmedSites === undefined ? error.code : unconfirmed, text: error.message };
  }
}

function s3(title: string, ask: Ask, proves: Request['proves'], effect?: Fact): Request {
  return { title, send: (entrance) => entrance.s3(ask), proves, ...(effect && { effect }) };
}

/** The requests for one object. Each answer also tells whether the bucket exists, if `name` is its register. */
function objectAt(target: string, name?: string) {
  const found = name === undefined ? [] : [read(name, 'exists')];
  const missing = name === undefined ? {} : { NoSuchBucket: () => [read(name), read(target)] };
  const change = (title: string, ask: Omit<Ask, 'target'>, effect: Fact) =>
    s3(title, { ...ask, target }, { OK: () => [effect, ...found], ...missing }, effect);
  return {
    put: (value: string) => change('PutObject', { method: 'PUT', body: Buffer.from(value) }, write(target, value)),
    delete: change('DeleteObject', { method: 'DELETE' }, write(target)),
    get: s3(
      'GetObject',
      { method: 'GET', target },
      { OK: (text) => [read(target, text), ...found], NoSuchKey: () => [read(target), ...found], ...missing },
    ),
  };
}

function object(id: string): Subject {
  const { put, get, delete: remove } = objectAt(`/${bucket}/mixed/${id}`);
  return { changes: [put('first'), put('second'), remove, put('third'), put('fourth')], reads: [get] };
}

/**
 * A bucket is deleted and created again. Its one object shows whether the name always means the same bucket. Like many
 * jobs, the client also makes sure that its bucket exists when it does already.
 */
function name(id: string, random: Random, writer = id): Subject {
  const [target, inside] = [`/${id}`, `/${id}/checkpoint`];
  const { put, get, delete: empty } = objectAt(inside, target);
  const [created, deleted] = [write(target, 'exists'), { ...write(target), onlyIf: { value: 'exists' } }];
  const create = s3('CreateBucket', { method: 'PUT', target }, { OK: () => [created] }, created);
  const remove = s3(
    'DeleteBucket',
    { method: 'DELETE', target },
    {
      OK: () => [deleted, read(inside)],
      NoSuchBucket: () => [read(target)],
      BucketNotEmpty: () => [{ register: inside, kind: 'refused', value: undefined, onlyIf: { value: undefined } }],
    },
    deleted,
  );
  const listed: Request = s3(
    'ListBuckets',
    { method: 'GET', target: `/?prefix=${id}` },
    { OK: (text) => [read(target, text.includes(`<Name>${id}</Name>`) ? 'exists' : undefined)] },
  );
  const end = pick(random, [[put(`third of ${writer}`)], [empty, remove]]);
  return {
    changes: [create, put(`first of ${writer}`), create, remove, empty, remove, create, put(writer), ...end],
    reads: [get, get, listed],
  };
}

/** The writers of both sites compete for a name, which is new every ten seconds. */
function contest(id: string, random: Random): Subject {
  const { changes, reads } = name(`contest-${Math.floor(performance.now() / 10_000)}`, random, id);
  return { changes: changes.slice(0, random.integer(2) === 0 ? 2 : 6), reads };
}

/** A key is created, loses its permission, and is removed. A read with the key tells these states apart. */
function key(id: string): Subject {
  const register = `key ${id}`;
  const accessKeyId = id.toUpperCase().replaceAll('-', 'X').padEnd(20, 'X');
  const credentials = { accessKeyId, secretAccessKey: `the-secret-of-${id}`.padEnd(40, '-') };
  const policyOf = (Action: string) =>
    JSON.stringify({ Version: '2012-10-17', Statement: [{ Effect: 'Allow', Action, Resource: '*' }] });
  const [allowed, denied] = [policyOf('s3:ListBucket'), policyOf('s3:GetBucketLocation')];
  const change = (title: string, call: Parameters<Entrance['admin']>[0], effect: Fact, more: Request['proves']) => ({
    title,
    send: (entrance: Entrance) => entrance.admin(call),
    proves: { OK: () => [effect], ...more },
    effect,
  });
  const created = { ...write(register, 'allowed'), onlyIf: { value: undefined } };
  const missing = { not_found: () => [read(register)] };
  return {
    changes: [
      change(
        'createKey',
        (admin, options) => admin.createKey({ ...credentials, name: id, policy: allowed }, options),
        created,
        { already_exists: () => [{ ...created, kind: 'refused' }] },
      ),
      change(
        'setKey',
        (admin, options) => admin.setKey({ accessKeyId, policy: denied }, options),
        write(register, 'denied'),
        missing,
      ),
      change('removeKey', (admin, options) => admin.removeKey({ accessKeyId }, options), write(register), missing),
    ],
    reads: [
      {
        title: 'ListObjects with a key',
        send: (entrance) => entrance.s3({ method: 'GET', target: `/${bucket}?list-type=2&prefix=none` }, credentials),
        proves: {
          OK: () => [read(register, 'allowed')],
          AccessDenied: () => [read(register, 'denied')],
          InvalidAccessKeyId: () => [read(register)],
        },
      },
    ],
  };
}

/** Every quota is too small for any object, so a write reads it: the refusal names its size. */
function quota(id: string): Subject {
  const [register, target] = [`quota of ${id}`, `/${id}`];
  const created = write(target, 'exists');
  const set = (bytes?: number): Request => {
    const effect = write(register, bytes?.toString());
    const input = { bucket: id, ...(bytes !== undefined && { bytes }) };
    const send = (entrance: Entrance) => entrance.admin((admin, options) => admin.setQuota(input, options));
    return { title: 'setQuota', send, proves: { OK: () => [effect], not_found: () => [read(target)] }, effect };
  };
  // A write that replaces an object could fit into the quota, so each one has its own key.
  let probes = 0;
  const probe: Request = {
    title: 'PutObject against a quota',
    send: (entrance) => entrance.s3({ method: 'PUT', target: `${target}/${++probes}`, body: Buffer.from(id) }),
    proves: {
      OK: () => [read(register), read(target, 'exists')],
      QuotaExceeded: (text) => [read(register, / is (\d+) bytes/.exec(text)?.[1] ?? text), read(target, 'exists')],
      NoSuchBucket: () => [read(target)],
    },
  };
  const create = s3('CreateBucket', { method: 'PUT', target }, { OK: () => [created] }, created);
  return { changes: [create, set(1), set(2), set(), set(3), set(4), set(5), set(6)], reads: [probe] };
}

/** Each function makes a new subject. `id` is unique, and valid as the name of a bucket. */
export const subjects = { object, name, contest, key, quota };
export type Kind = keyof typeof subjects;

export function codeOf(status: number, text: string): string {
  return status < 300 ? 'OK' : (findText(text, 'Code') ?? String(status));
}
