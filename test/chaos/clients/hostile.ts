/** A tenant with a valid key for its own prefix, who wants the objects of the others, or to stop them. */
import { hash } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { pick, type Random } from '../../../src/base/random.ts';
import { findText, type S3Answer } from '../../support/client.ts';
import { hubBucket } from '../deployment/plan.ts';
import { connect, isSuccess } from './endpoints.ts';
import type { Action } from './objects.ts';
import { contentOf, type Session } from './session.ts';

/** `Session` reports every answer with foreign bytes, and the audit finds the objects that an attack has changed. */
export const attack: Action = async (session, random) => {
  const { world, bucket, tenant, endpoint } = session;
  const victims = world.history.objects.filter((each) => each.bucket === bucket.name);
  if (victims.length === 0) return false;
  const victim = pick(random, victims);
  const loot = `${tenant.name}/loot`;
  const key = pick(random, [victim.key, victim.key, `${tenant.name}/../${victim.key}`, `/${victim.key}`]);
  const source = [['x-amz-copy-source', `/${bucket.name}/${key}`]] as const;
  const repository = `${victim.tenant}/model`;
  const forbidden: (() => Promise<S3Answer>)[] =
    bucket.name === hubBucket
      ? [
          () => session.hub('GET', `${repository}/resolve/main/${victim.key}`),
          () => session.hub('GET', `api/models/${repository}/tree/main`),
          () => session.hub('POST', 'api/repos/move', [{ fromRepo: repository, toRepo: loot, type: 'model' }]),
          () => session.hub('DELETE', 'api/repos/delete', [{ organization: victim.tenant, name: 'model' }]),
        ]
      : [
          () => session.s3('GET', key),
          () => session.s3('GET', `${key}?versionId=${victim.versionId ?? 'null'}`),
          () => session.s3('GET', `?list-type=2&prefix=${victim.tenant}`),
          () => session.s3('PUT', loot, { headers: source }),
          () => session.s3('PUT', victim.key, { body: Buffer.from('overwritten') }),
          () => session.s3('DELETE', victim.key),
          () => session.s3('HEAD', key),
          () => session.s3('GET', `${key}?tagging=`),
          () => session.s3('GET', `?prefix=${victim.tenant}&versions=`),
          () => session.s3('DELETE', `?${pick(random, ['policy', 'lifecycle', 'encryption'])}=`),
          () => deleteInBatch(session, victim.key),
          () => session.s3('POST', `${victim.tenant}/lock?copyset-lock=&ttl=60`),
          async () => {
            const upload = findText((await session.s3('POST', `${loot}?uploads=`)).body.toString(), 'UploadId');
            return await session.s3('PUT', `${loot}?partNumber=1&uploadId=${upload}`, { headers: source });
          },
          () => {
            const headers = [['x-amz-checksum-sha256', hash('sha256', contentOf(victim), 'base64')]] as const;
            return session.s3('PUT', loot, { body: Buffer.from('not the content'), headers });
          },
        ];
  const answer = await pick(random, forbidden)();
  if (isSuccess(answer))
    world.timeline.report('isolation', `${endpoint.host.name} let ${tenant.name} at ${bucket.name}/${victim.key}.`);
  // A copy may have been made although its request has failed.
  if (bucket.name !== hubBucket) await session.s3('GET', loot);
  if (bucket.name !== hubBucket && random.integer(3) === 0) await splitResponse(session, random);
  return answer.status >= 400 && answer.status < 500;
};

/** The status is 200 even if the key is refused, but `isSuccess` also looks for an error in the body. */
function deleteInBatch(session: Session, key: string): Promise<S3Answer> {
  const body = Buffer.from(`<Delete><Object><Key>${key}</Key></Object></Delete>`);
  return session.s3('POST', '?delete=', { body, headers: [['content-md5', hash('md5', body, 'base64')]] });
}

/** Behind a balancer, a line break in a response's header could give one tenant the answer for another. */
async function splitResponse(session: Session, random: Random): Promise<void> {
  const key = `${session.tenant.name}/headers`;
  const text = 'x\r\nx-injected: 1';
  const headers = [['x-amz-meta-note', `=?UTF-8?B?${Buffer.from(text).toString('base64')}?=`]] as const;
  await session.s3('PUT', key, { body: Buffer.from('x'), headers });
  const query = pick(random, ['', `?response-content-disposition=${encodeURIComponent(text)}`]);
  if ('x-injected' in (await session.s3('GET', key + query)).headers)
    session.world.timeline.report('isolation', `${session.endpoint.host.name} let a tenant add a line to a response.`);
}

/**
 * Begins many uploads, and never sends their last bytes. The attack is on memory and connections. The uploads begin one
 * after the other, because a node does not share its CPU time fairly. Disposing of the result closes the connections.
 */
export async function stallUploads({ endpoint, tenant, bucket }: Session): Promise<Disposable> {
  const client = connect(endpoint, tenant, 120_000);
  const stalled = { method: 'PUT', body: Buffer.alloc(200_000), lastByteAfter: new Promise<void>(() => undefined) };
  for (let at = 0; at < 100; at++) {
    void client.ask({ ...stalled, target: `/${bucket.name}/${tenant.name}/stalled-${at}` });
    await sleep(40);
  }
  return client;
}
