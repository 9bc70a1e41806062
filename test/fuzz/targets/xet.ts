/** Uploads with Xet: a xorb, and a shard that makes a file of its chunks. */
import { hash } from 'node:crypto';
import { model, tokenOf } from '../../features/hub/read-requests.ts';
import { storeRepository } from '../../features/hub/stored-repository.ts';
import { chunkOf, shardOf } from '../../features/hub/xet/messages.ts';
import { testKey } from '../../support/s3-api.ts';
import { script } from '../script.ts';
import { scriptWith, serverTarget } from '../server-target.ts';
import { latin1 } from '../target.ts';

/** An LZ4 frame with one block: the literal `a`, a match that repeats it 62 times, and the literal `a`. */
const frame = Buffer.from('04224d18604082 07000000 1f610100 2b 1061 00000000'.replaceAll(' ', ''), 'hex');
const content = latin1('a'.repeat(64));
const xorb = 'a'.repeat(64);

function upload(chunk: Buffer, version: string): Buffer {
  const file = { sha256: hash('sha256', content), terms: [{ xorb, first: 0, end: 1, bytes: content.byteLength }] };
  const post = (path: string, body: Buffer) =>
    `xet POST $CAS${path}\nauthorization: $TOKEN\n\n${body.toString('latin1')}`;
  return script(post(`/v1/xorbs/default/${xorb}`, chunk), post(`/${version}/shards`, shardOf([file], [xorb])));
}

export const xet = serverTarget({
  seeds: [upload(chunkOf(content), 'v1'), upload(chunkOf(frame, 1, 64), 'v2'), upload(chunkOf(frame, 2, 64), 'v1')],
  async prepare({ storage, server }) {
    await storeRepository(storage.store, model, { a: 'hello' });
    const url = `http://127.0.0.1:${server.address.port}/_hf/bucket/api/models/team/model/xet-write-token/main`;
    const response = await fetch(url, { headers: { authorization: `Bearer ${tokenOf(testKey)}` } });
    const { casUrl, accessToken } = (await response.json()) as Record<'casUrl' | 'accessToken', string>;
    const fill = (text: string) =>
      text.replaceAll('$CAS', new URL(casUrl).pathname).replaceAll('$TOKEN', `Bearer ${accessToken}`);
    return (input) => scriptWith()(latin1(fill(input.toString('latin1'))));
  },
});
