/** A minimal client of the Hub's write API, for tests that choose every request themselves. */
import { hash } from 'node:crypto';
import { systemClock } from '../../../src/base/clock.ts';
import { systemRandom } from '../../../src/base/random.ts';
import type { RepositoryDocument } from '../../../src/contracts/hub/documents.ts';
import { makeToken } from '../../../src/contracts/hub/tokens.ts';
import { changeRepository } from '../../../src/features/hub/changes/repository.ts';
import type { AccessKey } from '../../../src/store/access/credentials.ts';
import { startTestS3Api, type TestS3Api, type TestS3ApiOptions, testKey } from '../../support/s3-api.ts';
import { model } from './read-requests.ts';
import { bucketOf, setFormatLevel } from './stored-state.ts';

export type Line = { readonly key: string; readonly value: object };

export const lines = {
  file: (path: string, content: string | Uint8Array): Line => ({
    key: 'file',
    value: { path, content: Buffer.from(content).toString('base64'), encoding: 'base64' },
  }),
  large: (path: string, content: string | Uint8Array): Line => ({
    key: 'lfsFile',
    value: { path, algo: 'sha256', ...pointerOf(content) },
  }),
  deletedFile: (path: string): Line => ({ key: 'deletedFile', value: { path } }),
  deletedFolder: (path: string): Line => ({ key: 'deletedFolder', value: { path } }),
};

/** A revision with these files is just large enough to share them. */
export const manyFiles = Array.from({ length: 501 }, (_, at) => lines.file(`data/${at}`, `${at}`));

export function pointerOf(content: string | Uint8Array) {
  return { oid: hash('sha256', content), size: Buffer.byteLength(content) };
}

export type Actions = { readonly upload: { readonly href: string } };

/** The fields that the tests read from any reply. */
type ReplyFields = {
  readonly error: string;
  readonly url: string;
  readonly commitOid: string;
  readonly sha: string;
  readonly siblings: readonly { readonly rfilename: string }[];
  readonly objects: readonly { readonly actions?: Actions }[];
};

type CommitOptions = { readonly branch?: string; readonly parentCommit?: string; readonly summary?: string };

/** All requests concern the model `team/model`. */
export class Uploader {
  readonly endpoint: string;
  readonly token: string;

  constructor(endpoint: string, key: AccessKey) {
    this.endpoint = endpoint;
    this.token = makeToken(key, key.secretAccessKey, endpoint.split('/').at(-1) ?? '');
  }

  static of(api: TestS3Api, key = testKey): Uploader {
    return new Uploader(`http://127.0.0.1:${api.server.address.port}/_hf/bucket`, key);
  }

  fetch(path: string, init: RequestInit = {}): Promise<Response> {
    return fetch(this.endpoint + path, { ...init, headers: { authorization: `Bearer ${this.token}` } });
  }

  /** A path that does not begin with a slash is one of the model's API. */
  async send(method: string, path: string, value?: object | string) {
    const body = typeof value === 'object' ? JSON.stringify(value) : (value ?? null);
    const response = await this.fetch(path.startsWith('/') ? path : `/api/models/team/model/${path}`, { method, body });
    return { status: response.status, body: (await response.json()) as ReplyFields };
  }

  create(fields: object = {}) {
    return this.send('POST', '/api/repos/create', { organization: 'team', name: 'model', ...fields });
  }

  remove() {
    return this.send('DELETE', '/api/repos/delete', { organization: 'team', name: 'model' });
  }

  commit(changes: readonly Line[], { branch = 'main', summary = 'Upload', parentCommit }: CommitOptions = {}) {
    const all = [{ key: 'header', value: { summary, parentCommit } }, ...changes];
    return this.send(
      'POST',
      `commit/${encodeURIComponent(branch)}`,
      all.map((each) => JSON.stringify(each)).join('\n'),
    );
  }

  /** Resolves with undefined if the repository has the content. */
  async actionsFor(content: string | Uint8Array, transfers = ['basic']): Promise<Actions | undefined> {
    const request = { operation: 'upload', transfers, objects: [pointerOf(content)] };
    const { body } = await this.send('POST', '/team/model.git/info/lfs/objects/batch', request);
    if (body.error !== undefined) throw new Error(body.error);
    return body.objects[0]?.actions;
  }

  async upload(content: string): Promise<void> {
    const actions = await this.actionsFor(content);
    const response = actions && (await fetch(actions.upload.href, { method: 'PUT', body: content }));
    if (response?.ok === false) throw new Error(await response.text());
  }

  /** Downloads a revision. Resolves with undefined if there is none. */
  async read(revision = 'main'): Promise<{ commit: string; files: Record<string, string> } | undefined> {
    const { status, body } = await this.send('GET', `revision/${encodeURIComponent(revision)}`);
    if (status === 404) return undefined;
    const files: Record<string, string> = {};
    for (const { rfilename } of body.siblings)
      files[rfilename] = await (await this.fetch(`/team/model/resolve/${body.sha}/${encodeURI(rfilename)}`)).text();
    return { commit: body.sha, files };
  }
}

/** Starts a server with the empty model. `await using` stops it. */
export async function startWithModel(options?: TestS3ApiOptions) {
  const api = await startTestS3Api(options);
  const { store } = api.storage;
  await setFormatLevel(api.storage.kv);
  const hub = Uploader.of(api);
  await hub.create();
  const changeDocument = (change: Partial<RepositoryDocument>) =>
    changeRepository({ bucket: bucketOf(store), clock: systemClock, random: systemRandom }, model, () => change);
  return Object.assign(hub, { api, store, changeDocument, [Symbol.asyncDispose]: () => api[Symbol.asyncDispose]() });
}
