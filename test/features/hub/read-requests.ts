/** Plain requests to the hub in the bucket `bucket`, and the policies and the model that several tests use. */
import { randomBytes } from 'node:crypto';
import { hubEndpoint } from '../../../src/contracts/hub/layout.ts';
import { makeToken, type TokenPayload } from '../../../src/contracts/hub/tokens.ts';
import type { AccessKey } from '../../../src/store/access/credentials.ts';

export const model = { type: 'models', id: 'team/model', isPrivate: false } as const;
export const secretModel = { type: 'models', id: 'team/secret', isPrivate: true } as const;
/** The weights span several blocks of 1 MiB. */
export const modelFiles = { 'config.json': '{"a":1}', empty: '', 'sub dir/wé+ights#1.bin': randomBytes(2 ** 21 + 5) };
export const weights = modelFiles['sub dir/wé+ights#1.bin'];
export const weightsPath = `/team/model/resolve/main/sub%20dir/${encodeURIComponent('wé+ights#1.bin')}`;
export const configPath = '/team/model/resolve/main/config.json';

export function tokenOf(key: AccessKey & TokenPayload): string {
  return makeToken(key, key.secretAccessKey, 'bucket');
}

type Init = Omit<RequestInit, 'headers'> & { readonly headers?: Readonly<Record<string, string>> };

/** Returns a function that sends a request to a path below the endpoint of the hub, and reads the whole reply. */
export function hubRequests(s3Endpoint: string, token?: string) {
  return async (path: string, init: Init = {}) => {
    const headers = { ...(token && { authorization: `Bearer ${token}` }), ...init.headers };
    const response = await fetch(hubEndpoint(s3Endpoint, 'bucket') + path, { ...init, headers });
    const body = Buffer.from(await response.arrayBuffer());
    return { status: response.status, headers: Object.fromEntries(response.headers), body, text: body.toString() };
  };
}

/** A statement about these keys of the bucket. */
export function allow(action: string, ...keys: readonly string[]) {
  return { Effect: 'Allow', Action: action, Resource: keys.map((key) => `arn:aws:s3:::bucket/${key}`) };
}

export function publicPolicy(...statements: readonly object[]): string {
  return JSON.stringify({ Version: '2012-10-17', Statement: statements.map((each) => ({ ...each, Principal: '*' })) });
}
