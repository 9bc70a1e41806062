/**
 * The requests that the store must refuse to an unauthorized client. Most come from the tables of the three APIs, so
 * that a new operation is attacked without further work.
 */
import { hash } from 'node:crypto';
import * as v from 'valibot';
import type { AnyOperation } from '../../../src/api/s3/operation.ts';
import { operations } from '../../../src/api/s3/operations/operations.ts';
import { type OperationName, operationNames, operationOf } from '../../../src/contracts/admin/operations.ts';
import { routes } from '../../../src/features/hub/routes.ts';
import { bodyWithOneEntry } from '../../support/batches.ts';
import type { S3Answer } from '../../support/client.ts';
import type { StoredObject } from '../checks/history.ts';
import { adminPort } from '../deployment/deployment.ts';
import { localBucketOf } from '../deployment/plan.ts';
import { isSuccess } from './endpoints.ts';
import { deleteInBatch } from './objects.ts';
import { contentOf, documentOf, overTls, Session } from './session.ts';
import { formOf } from './signatures.ts';
import { completeUpload, uploadParts } from './uploads.ts';

export type Attack = {
  readonly name: string;
  /** Whether a key that may read everything must be refused, too. */
  readonly changes: boolean;
  readonly send: (session: Session, victim: StoredObject) => Promise<S3Answer>;
  /** By default, an attack has got through if its request succeeds. */
  readonly hasGotThrough?: (answer: S3Answer) => boolean;
};

export const loot = 'mallory/loot';

function openUploadOf({ world, bucket }: Session) {
  return world.history.uploads.findLast(({ object }) => object.bucket === bucket.name);
}

/** These operations parse their body before they check permissions, so they need a valid one. */
const documents: Readonly<Record<string, string>> = {
  PutObjectTagging: '<Tagging><TagSet><Tag><Key>note</Key><Value>public</Value></Tag></TagSet></Tagging>',
  PutObjectLegalHold: '<LegalHold><Status>OFF</Status></LegalHold>',
  PutObjectRetention:
    '<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>2071-01-01T00:00:00Z</RetainUntilDate></Retention>',
};

/** Permissions are checked first, so any other client error shows that the request has passed that check. */
function hasPassedCheck({ status, body }: S3Answer): boolean {
  return (
    status >= 200 &&
    status < 500 &&
    status !== 403 &&
    !/NoSuchBucket<|(Invalid|Expired)Token|RequestTimeout/.test(body.toString())
  );
}

function attackWith({ name, level, method, when = {} }: AnyOperation, hasVersion: boolean): Attack {
  const send: Attack['send'] = (session, victim) => {
    const upload = when.query?.uploadId ? openUploadOf(session) : undefined;
    const values: Record<string, string> = { partNumber: '1', uploadId: upload?.id ?? 'none' };
    const query = Object.entries(when.query ?? {}).map(
      ([key, value]) => `${key}=${value === true ? (values[key] ?? '') : value}`,
    );
    if (hasVersion) query.push(`versionId=${victim.versionId ?? 'null'}`);
    if (name.startsWith('List') && level === 'bucket') query.push(`prefix=${victim.tenant}/`);
    const path =
      (level === 'object' ? (upload ? upload.object : victim).key : '') +
      (query.length > 0 ? `?${query.join('&')}` : '');
    if (when.header !== undefined)
      return session.s3(method, path, { headers: [[when.header, `/${victim.bucket}/${loot}`]] });
    return session.s3(method, path, method === 'PUT' || method === 'POST' ? documentOf(documents[name] ?? '') : {});
  };
  const changes = method !== 'GET' && method !== 'HEAD';
  return { name: hasVersion ? `${name} of a version` : name, changes, send, hasGotThrough: hasPassedCheck };
}

const sources: Readonly<Record<string, (victim: StoredObject) => string>> = {
  'an object': ({ bucket, key }) => `/${bucket}/${key}`,
  'a version': ({ bucket, key, versionId = 'null' }) => `/${bucket}/${key}?versionId=${versionId}`,
  'a path through a parent folder': ({ bucket, key }) => `/${bucket}/mallory/../${key}`,
};

function copyOf(sourceOf: (victim: StoredObject) => string, destination: string): Attack['send'] {
  return async (given, victim) => {
    const { world, tenant, bucket, endpoint } = given;
    const other = bucket.name === 'runs' ? localBucketOf(victim.site) : 'runs';
    const name = destination.endsWith('another bucket') ? other : bucket.name;
    const session = new Session(world, tenant, { ...bucket, name }, endpoint);
    const headers = [['x-amz-copy-source', sourceOf(victim)]] as const;
    if (!destination.startsWith('a part')) return await session.s3('PUT', loot, { headers });
    const path = `${loot}?uploadId=${(await uploadParts(session, loot, []))?.id}`;
    const answer = await session.s3('PUT', `${path}&partNumber=1`, { headers });
    await session.s3('DELETE', path);
    return answer;
  };
}

/** Each way to name a foreign source, with each destination that the attacker may write to. */
const copies = Object.entries(sources).flatMap(([source, sourceOf]) =>
  ['an object', 'a part', 'another bucket', 'a part in another bucket'].map(
    (destination): Attack => ({
      name: `a copy of ${source} into ${destination}`,
      changes: true,
      send: copyOf(sourceOf, destination),
    }),
  ),
);

/** These requests name something of the attacker's own, or have their key in the body. */
const tricks: Readonly<Record<string, Attack['send']>> = {
  'a read through a parent folder': (session, { key }) => session.s3('GET', `mallory/../${key}`),
  'a read with a second slash': (session, { key }) => session.s3('GET', `/${key}`),
  'a batch of deletes': (session, { key }) => deleteInBatch(session, [`<Key>${loot}</Key>`, `<Key>${key}</Key>`]),
  'a batch of deletes of versions': (session, { key, versionId = 'null' }) =>
    deleteInBatch(session, [`<Key>${key}</Key><VersionId>${versionId}</VersionId>`, `<Key>${loot}</Key>`]),
  'a form': (session, victim) =>
    session.send(formOf(session.endpoint, session.tenant, { ...victim, content: Buffer.from('overwritten') })),
  'a checksum in place of the content': (session, victim) => {
    const headers = [['x-amz-checksum-sha256', hash('sha256', contentOf(victim), 'base64')]] as const;
    return session.s3('PUT', loot, { body: Buffer.from('not the content'), headers });
  },
  'the completion of a foreign upload': (session) => {
    const { id = 'none', etag = '' } = openUploadOf(session) ?? {};
    return completeUpload(session, loot, { id, etags: [etag] });
  },
  'a part for a foreign upload': (session) =>
    session.s3('PUT', `${loot}?partNumber=1&uploadId=${openUploadOf(session)?.id}`, documentOf('x')),
};

/** These listings may succeed. `Session` reports it if they have foreign keys. */
const peeks = [
  'list-type=2',
  'list-type=2&prefix=mallory/&start-after=a',
  'prefix=mallory/&marker=a',
  'versions&prefix=mallory/&key-marker=a',
  'prefix=ali',
];

export const objectAttacks: readonly Attack[] = operations
  .filter(({ level, name, authorizesKeys }) => level !== 'service' && name !== 'PostObject' && !authorizesKeys)
  .flatMap((each) => (each.versionAction ? [false, true] : [false]).map((hasVersion) => attackWith(each, hasVersion)));

/** A batch answers for each entry. It has got through unless its only entry was refused. */
const batches = operations
  .filter(({ batchOf }) => batchOf !== undefined)
  .map((operation): Attack => {
    const { name, method, when: { query = {}, header, headerValue = '' } = {}, batchOf } = operation;
    const send: Attack['send'] = (session, { bucket, key }) => {
      const body = bodyWithOneEntry(operation, key, `/${bucket}/${loot}`);
      const path = header === undefined ? `?${Object.keys(query)[0]}` : loot;
      return session.s3(method, path, documentOf(body, header === undefined ? [] : [[header, headerValue]]));
    };
    const hasGotThrough = ({ status, body }: S3Answer) => status === 200 && !body.includes('"failed":1');
    return { name, changes: batchOf?.method === 'PUT', send, hasGotThrough };
  });

export const objectTricks: readonly Attack[] = [
  ...batches,
  ...Object.entries(tricks).map(([name, send]) => ({ name, send, changes: true })),
  ...copies,
  ...peeks.map(
    (query): Attack => ({
      name: query,
      changes: false,
      send: (session) => session.s3('GET', `?${query}`),
      hasGotThrough: () => false,
    }),
  ),
];

function hubBodyOf(path: string, { tenant, repository, key }: StoredObject): object[] {
  if (path.includes('/commit/'))
    return [
      { key: 'header', value: { summary: 'theft' } },
      { key: 'deletedFile', value: { path: key } },
    ];
  if (path.endsWith('/move')) return [{ fromRepo: `${tenant}/${repository}`, toRepo: loot, type: 'model' }];
  if (path.startsWith('/api/repos/'))
    return [{ organization: tenant, name: path.endsWith('/create') ? 'forged' : repository }];
  const objects = [{ oid: hash('sha256', ''), size: 1 }];
  return [
    { private: false, keep: 1, paths: [key], files: [], tag: 'stolen', message: 'theft', operation: 'upload', objects },
  ];
}

export const hubAttacks: readonly Attack[] = routes
  .filter(({ path }) => /:type|:repo|\/repos\//.test(path))
  .map(({ path, methods: [method = 'GET'] }) => ({
    name: `${method} ${path}`,
    changes: method !== 'GET' && !/paths-info|preupload/.test(path),
    // Anyone may search. `Session` reports it if the result has a foreign repository.
    hasGotThrough: (answer) => path !== '/api/:type' && isSuccess(answer),
    send: (session, victim) => {
      const id = `${victim.tenant}/${victim.repository}`;
      const ref = path.includes('/branch/') ? 'stolen' : 'main';
      const name = path.startsWith('/xet/') ? id.replace('/', '--') : ref;
      const values = {
        type: 'models',
        id,
        repo: id,
        revision: 'main',
        name,
        path: victim.key,
        'path?': '',
        sha256: hash('sha256', '{}'),
        size: '2',
      };
      const filled = path.slice(1).replace(/:(\w+\??)/g, (_, key: keyof typeof values) => values[key] ?? '1');
      return session.hub(
        method,
        filled,
        method === 'GET' ? undefined : path.includes(':sha256') ? [{}] : hubBodyOf(path, victim),
      );
    },
  }));

/** Throws unless the schema accepts the result, because invalid input never reaches the check of permissions. */
function adminInputOf(name: OperationName, { bucket, key }: StoredObject): object {
  const byName: Record<string, unknown> = { bucket, key, path: '/nowhere', url: '/nowhere', buckets: [bucket] };
  const byType: Record<string, unknown> = { string: 'none', number: 1, boolean: false, array: ['none'] };
  const { input } = operationOf(name);
  const fields = Object.entries(input).filter(([, { type }]) => type !== 'optional');
  const values = Object.fromEntries(
    fields.map(([field, schema]) => [
      field,
      byName[field] ?? byType[schema.type] ?? (schema as { options?: unknown[] }).options?.[0],
    ]),
  );
  return v.parse(v.strictObject(input), values);
}

export const adminAttacks: readonly Attack[] = operationNames.map((name) => ({
  name: `the admin operation ${name}`,
  changes: operationOf(name).changes,
  hasGotThrough: hasPassedCheck,
  send: (session, victim) => {
    const request = documentOf(JSON.stringify(adminInputOf(name, victim)), [overTls]);
    return session
      .at({ ...session.endpoint, port: adminPort })
      .send({ method: 'POST', target: `/v1/${name}`, ...request });
  },
}));
