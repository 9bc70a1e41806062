/** The routes of a Xet download, with hand-made requests. clients.nightly.test.ts has the real client. */
import { hash, randomBytes } from 'node:crypto';
import { afterAll, expect, test } from 'vitest';
import { commitKey } from '../../../../src/contracts/hub/layout.ts';
import { payloadOf } from '../../../../src/contracts/hub/tokens.ts';
import { startTestS3Api, testKey } from '../../../support/s3-api.ts';
import { allow, hubRequests, model, publicPolicy, secretModel, tokenOf } from '../read-requests.ts';
import { storeRepository } from '../stored-repository.ts';

const xorbBytes = 2 ** 26;
const api = await startTestS3Api({ limits: { maxPlainHubFileBytes: 2000 } });
afterAll(() => api[Symbol.asyncDispose]());
const { store } = api.storage;
const large = Buffer.alloc(xorbBytes + 200_001, randomBytes(100_003));
const secret = randomBytes(2001);
const [largeHash, secretHash] = [hash('sha256', large), hash('sha256', secret)];
await storeRepository(store, model, { large, small: randomBytes(2000) });
await storeRepository(store, secretModel, { copy: secret, file: secret });
await store.changeBucket('bucket', { policy: publicPolicy(allow('s3:GetObject', 'models/*')) });
const endpoint = `http://127.0.0.1:${api.server.address.port}`;

type Fetch = { readonly url: string; readonly url_range: { readonly start: number; readonly end: number } };
type Reconstruction = {
  readonly offset_into_first_range: number;
  readonly terms: readonly { readonly hash: string; readonly unpacked_length: number }[];
  readonly fetch_info: Readonly<Record<string, readonly [Fetch]>>;
};

async function connect(id: string, token?: string) {
  const reply = await hubRequests(endpoint, token)(`/api/models/${id}/xet-read-token/main`);
  const { casUrl, accessToken } = JSON.parse(reply.text) as Record<string, string>;
  return (file: string, range = '0-', as = accessToken) =>
    fetch(`${casUrl}/v1/reconstructions/${file}`, {
      headers: { authorization: `Bearer ${as}`, range: `bytes=${range}` },
    });
}

/** Returns the bytes from the beginning of the range to the end of its last chunk. */
async function download(reply: Response): Promise<Buffer> {
  const { terms, fetch_info: fetches, offset_into_first_range: offset } = (await reply.json()) as Reconstruction;
  const chunks: Buffer[] = [];
  for (const term of terms) {
    const [{ url, url_range: range }] = fetches[term.hash] as [Fetch];
    const response = await fetch(url, { headers: { range: `bytes=${range.start}-${range.end}` } });
    const xorb = Buffer.from(await response.arrayBuffer());
    const first = chunks.length;
    for (let at = 0; at < xorb.length; at += 8 + xorb.readUIntLE(at + 1, 3))
      chunks.push(xorb.subarray(at + 8, at + 8 + xorb.readUIntLE(at + 5, 3)));
    expect(Buffer.concat(chunks.slice(first)).length).toBe(term.unpacked_length);
  }
  return Buffer.concat(chunks).subarray(offset);
}

test('only files above the limit are offered over Xet', async () => {
  const ask = hubRequests(endpoint);
  const tree = await ask('/api/models/team/model/tree/main');
  const paths = await ask('/api/models/team/model/paths-info/main', {
    method: 'POST',
    body: 'paths=large&paths=small',
  });
  for (const { text } of [tree, paths])
    expect((JSON.parse(text) as { xetHash?: string }[]).map(({ xetHash }) => xetHash)).toEqual([largeHash, undefined]);
  const head = async (path: string) => (await ask(`/team/model/resolve/main/${path}`, { method: 'HEAD' })).headers;
  expect(await head('large')).toMatchObject({ 'x-xet-hash': largeHash, link: expect.stringContaining('xet-auth') });
  expect(await head('small')).not.toHaveProperty('x-xet-hash');
});

test('an anonymous client reconstructs any range of a public file', async () => {
  const reconstruct = await connect('team/model');
  for (const [first, last] of [
    [0, 0],
    [65_535, 65_536],
    [xorbBytes - 70_000, xorbBytes - 1],
    [xorbBytes - 1, xorbBytes],
    [xorbBytes + 5, 2 * xorbBytes],
  ] as const) {
    const bytes = await download(await reconstruct(largeHash, `${first}-${last}`));
    expect(bytes.equals(large.subarray(first, Math.ceil((last + 1) / 65_536) * 65_536))).toBe(true);
  }
  expect((await reconstruct(largeHash, `${large.length}-`)).status).toBe(416);
  expect((await reconstruct(secretHash)).status).toBe(404);
});

test('a private file needs the permissions of a plain download, and its URLs are valid for nothing else', async () => {
  const keyFor = async (name: string) =>
    tokenOf(await api.createKey(name, [allow('s3:GetObject', '*/.hub/*', `*/${name}`)]));
  for (const path of ['copy', 'file'])
    expect(await download(await (await connect('team/secret', await keyFor(path)))(secretHash))).toEqual(secret);
  const reconstruct = await connect('team/secret', tokenOf(testKey));
  const stranger = await keyFor('other');
  expect((await reconstruct(secretHash, '0-', stranger)).status).toBe(403);
  expect((await reconstruct(secretHash, '0-', 'anonymous')).status).toBe(404);
  const [[{ url }]] = Object.values(((await (await reconstruct(secretHash)).json()) as Reconstruction).fetch_info) as [
    [Fetch],
  ];
  const [plainUrl = '', token] = url.split('?token=');
  expect((await fetch(plainUrl)).status).toBe(404);
  expect((await fetch(plainUrl, { headers: { authorization: `Bearer ${stranger}` } })).status).toBe(403);
  expect((await reconstruct(secretHash, '0-', token)).status).toBe(401);
  expect((await fetch(url, { headers: { range: 'bytes=1-' } })).status).toBe(400);
});

test('the Xet token and its URLs end with the token of the user, and last for hours otherwise', async () => {
  const urlFor = async (token: string) => {
    const reply = await (await connect('team/secret', token))(secretHash);
    return new URL(Object.values(((await reply.json()) as Reconstruction).fetch_info)[0]?.[0].url ?? '');
  };
  const endOf = (url: URL) => payloadOf(url.searchParams.get('token') ?? '')?.expiresAtMs;
  const expiresAtMs = Date.now() + 600_000;
  const limited = tokenOf({ ...testKey, expiresAtMs });
  expect(endOf(await urlFor(limited))).toBe(expiresAtMs);
  const { headers } = await hubRequests(endpoint, limited)('/api/models/team/secret/xet-read-token/main');
  expect(Number(headers['x-xet-token-expiration'])).toBe(Math.floor(expiresAtMs / 1000));
  expect(endOf(await urlFor(tokenOf(testKey)))).toBeGreaterThan(Date.now() + 23 * 3600_000);
  const expired = hubRequests(endpoint, tokenOf({ ...testKey, expiresAtMs: Date.now() - 1 }));
  expect((await expired('/api/models/team/secret/xet-read-token/main')).text).toContain('has expired');
});

test('a file whose commit claims a huge size is reconstructed only in ranges', async () => {
  const place = { ...model, id: 'team/huge' };
  const commit = await storeRepository(store, place, { file: secret });
  const files = commit.files.map((file) => ({ ...file, size: 2 ** 40 }));
  await api.put(`/bucket/${commitKey(place, commit.id)}`, JSON.stringify({ ...commit, files }));
  const reconstruct = await connect(place.id);
  expect((await reconstruct(secretHash, `0-${2 ** 34}`)).status).toBe(200);
  expect((await reconstruct(secretHash)).status).toBe(400);
});
