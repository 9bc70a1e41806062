/**
 * Tries every operation of the admin API over TLS with keys of every kind, and with malformed input. The tests follow
 * the table of operations and take their input from the OpenAPI document, so a new operation is covered at once.
 */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { type OperationName, operationNames, operationOf } from '../../../src/contracts/admin/operations.ts';
import type { AccessKey } from '../../../src/store/access/credentials.ts';
import { type RemoteStore, send, sign, startRemoteStore } from './remote-store.ts';

type Schema = {
  readonly type?: string;
  readonly enum?: readonly unknown[];
  readonly minimum?: number;
  readonly minItems?: number;
  readonly items?: Schema;
  readonly properties?: Readonly<Record<string, Schema>>;
  readonly required?: readonly string[];
};
type Content = { content: Record<string, { schema: Schema }> };
type Paths = Record<string, { post: { requestBody: Content; responses: Record<string, Content> } }>;

let store: RemoteStore;
let paths: Paths;
let keys: Record<'reader' | 'administrator' | 's3' | 'disabled', AccessKey>;

beforeAll(async () => {
  store = await startRemoteStore({ allowedDirectories: ['/dev/null'] });
  const document = await send({ url: `${store.url}/openapi.json`, body: '', headers: {} }, 'GET');
  ({ paths } = JSON.parse(document.text) as { paths: Paths });
  keys = {
    reader: await store.keyWith({ Action: 'admin:ReadOnly' }),
    administrator: await store.keyWith({ Action: 'admin:*' }),
    s3: await store.keyWith({ Action: ['s3:*', '*', '*:*'] }, { NotAction: 's3:GetObject' }),
    disabled: await store.keyWith({ Action: 'admin:*' }),
  };
  await store.server.admin.setKey({ accessKeyId: keys.disabled.accessKeyId, enabled: false });
});
afterAll(() => store[Symbol.asyncDispose]());

const schemaOf = (name: OperationName) =>
  paths[`/v1/${name}`]?.post.requestBody.content['application/json']?.schema as Schema;

/** Returns a value that the schema accepts. Nothing in the store has the name, so that calls do little. */
function example(schema: Schema, field = ''): unknown {
  const { type, minimum = 1, minItems = 0, items = {}, properties = {}, required = [] } = schema;
  if (schema.enum !== undefined) return schema.enum[0];
  if (type === 'string') return field === 'path' || field === 'url' ? '/dev/null/none' : 'x';
  if (type === 'array') return Array.from({ length: minItems }, () => example(items));
  if (type !== 'object') return type === 'boolean' ? false : minimum;
  return Object.fromEntries(required.map((name) => [name, example(properties[name] ?? {}, name)]));
}

async function call(name: OperationName, key?: AccessKey, fields: object = {}) {
  const input = { ...(example(schemaOf(name)) as object), ...fields };
  return send(await sign(`${store.url}/v1/${name}`, JSON.stringify(input), key));
}

/** The store may well refuse the example, but neither for the key nor for the form of the input. */
async function expectAdmitted(...args: Parameters<typeof call>): Promise<void> {
  const { status, error, text } = await call(...args);
  expect(status, text).not.toBe(403);
  expect(error?.details.field, text).toBeUndefined();
  expect(text).not.toMatch(/"code":"(bug|access\.denied)"/);
}

async function expectDenied(...[name, key, fields]: Parameters<typeof call>): Promise<void> {
  const earlier = store.audit.length;
  expect(await call(name, key, fields)).toMatchObject({ status: 403, error: { code: 'access.denied' } });
  await expect
    .poll(() => store.audit.slice(earlier), { interval: 1 })
    .toContainEqual(
      expect.objectContaining({ who: key?.accessKeyId ?? 'anonymous', action: `admin:${name}`, result: 'refused' }),
    );
}

describe.each(operationNames)('%s', (name) => {
  const { changes, needsAdministrator = [] } = operationOf(name);

  test('is denied without a key, and to a forged key, a disabled key and a key for S3', async () => {
    const forged = { ...keys.administrator, secretAccessKey: 'wrong' };
    for (const key of [undefined, forged, keys.disabled, keys.s3]) await expectDenied(name, key);
  });

  test(`is ${changes ? 'denied' : 'allowed'} to a read-only key, and allowed to an administrator`, async () => {
    await (changes ? expectDenied : expectAdmitted)(name, keys.reader);
    await expectAdmitted(name, keys.administrator);
  });

  test('has a schema for its result', () => {
    const content = paths[`/v1/${name}`]?.post.responses[200]?.content;
    expect(JSON.stringify(content)).toMatch(/"(schema|value)":\{"(\$ref|type|anyOf)"/);
  });

  test('depends on its own action only', async () => {
    const others = operationNames.filter((other) => other !== name).map((other) => `admin:${other}`);
    await expectDenied(name, await store.keyWith({ Action: others }));
    const key = await store.keyWith({ Action: `admin:${name}` });
    if (needsAdministrator === true) return await expectDenied(name, key);
    const child = await store.server.admin.createKey({ name: 'bob', policy: key.policy, parent: key.accessKeyId });
    const { properties = {} } = schemaOf(name);
    const namesKey = 'accessKeyId' in properties && name !== 'createKey';
    await expectAdmitted(name, key, namesKey ? { accessKeyId: child.accessKeyId } : {});
    for (const field of needsAdministrator)
      await expectDenied(name, key, { [field]: example(properties[field] ?? {}, field) });
  });

  test('answers malformed input with a 400 that names the field', async () => {
    const { properties = {}, required = [] } = schemaOf(name);
    const mistakes = [
      ['surprise', 1],
      ...required.map((field) => [field, undefined] as const),
      ...Object.entries(properties).map(([field, { type }]) => [field, type === 'string' ? 7 : 'seven'] as const),
    ] as const;
    for (const [field, value] of mistakes) {
      const { status, error } = await call(name, keys.administrator, { [field]: value });
      expect({ status, ...error }).toMatchObject({ status: 400, code: 'request.invalid', details: { field } });
      expect(error?.message).toContain(field);
    }
  });
});

test('an operation that takes a path or URL of the server needs a full administrator', () => {
  for (const name of operationNames) {
    const { input, needsAdministrator = [] } = operationOf(name);
    const places = Object.keys(input).filter((field) => /path|url|file|directory/i.test(field));
    if (needsAdministrator !== true) expect(needsAdministrator, name).toEqual(expect.arrayContaining(places));
  }
});
