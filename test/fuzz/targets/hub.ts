/** The Hub API, and the documents that it reads from a bucket, which a tenant can also write over S3. */
import { model } from '../../features/hub/read-requests.ts';
import { storeRepository } from '../../features/hub/stored-repository.ts';
import { lines, pointerOf } from '../../features/hub/uploader.ts';
import { script } from '../script.ts';
import { scriptWith, serverTarget } from '../server-target.ts';

const hub = '/_hf/bucket';
const api = `${hub}/api/models/team/model`;
const post = (path: string, ...values: readonly object[]) =>
  `token POST ${path}\ncontent-type: application/json\n\n${values.map((value) => JSON.stringify(value)).join('\n')}`;

const header = { key: 'header', value: { summary: '<<2*a>>' } };
const files = [{ path: 'b/c.bin', size: 5, sample: 'aGVsbG8=' }];
const document = { format: 1, createdAt: '2026-01-01T00:00:00.000Z', branches: [], tags: [] };

export const hubApi = serverTarget({
  seeds: [
    script(post(`${hub}/api/repos/create`, { organization: 'team', name: 'new', type: 'dataset', private: true })),
    script(post(`${api}/commit/main`, header, lines.file('b/c', 'hello'), lines.deletedFile('a'))),
    script(post(`${api}/preupload/main`, { files, gitIgnore: '<<2**>>.tmp\n!b/[a-c]?' })),
    script(
      post(`${hub}/team/model.git/info/lfs/objects/batch`, { operation: 'upload', objects: [pointerOf('hello')] }),
    ),
    script(
      post(`${api}/tag/main`, { tag: 'v1' }),
      post(`${api}/branch/b`, { startingPoint: 'v1' }),
      `token GET ${api}/refs`,
    ),
    script(post(`${hub}/api/validate-yaml`, { content: '---\nlicense: mit\ntags: &t <<2*[>>a<<2*]>>\nb: *t\n---' })),
    script(post(`${api}/paths-info/main`, { paths: ['a'] })),
    script(`token GET ${api}/tree/main?recursive=true&limit=1`, `token GET ${api}/commits/main?p=0`),
    script(`token GET ${hub}/api/models?search=mod&author=team&limit=2`),
    script(`token GET ${hub}/team/model/resolve/main/a\nrange: bytes=0-0`, `token HEAD ${hub}/team/model/raw/main/a`),
    script(
      `signed PUT /bucket/models/team/new/.hub/repository.json\n\n${JSON.stringify(document)}`,
      `token GET ${hub}/api/models`,
    ),
  ],
  async prepare({ storage }) {
    await storeRepository(storage.store, model, { a: 'hello' });
    return scriptWith(`token GET ${api}`);
  },
});
