/** The actions of honest tenants on their private repositories. */
import { hash } from 'node:crypto';
import type { StoredObject } from '../checks/history.ts';
import { now } from '../timeline.ts';
import { isSuccess } from './endpoints.ts';
import { type Action, beginWrite, chooseObject, endWrite, knownObjects, readBack } from './objects.ts';
import { contentOf, type Session } from './session.ts';
import { hubTokenOf } from './signatures.ts';

/** A commit copies the records of all files, so a tenant soon begins another repository. */
const filesPerRepository = 8;

function sendCommit(session: Session, { tenant, repository, key }: StoredObject, change: object) {
  const header = { key: 'header', value: { summary: key } };
  return session.hub('POST', `api/models/${tenant}/${repository}/commit/main`, [header, change]);
}

/** Adds a file, which is either inside the commit or uploaded before it. */
export const commit: Action = async (session, random) => {
  const { world, tenant, bucket, endpoint } = session;
  const files = world.history.objects.filter((each) => each.tenant === tenant.name && each.repository !== undefined);
  const repository = `model${Math.floor(files.length / filesPerRepository) || ''}`;
  await session.hub('POST', 'api/repos/create', [{ organization: tenant.name, name: repository, private: true }]);
  const isLarge = session.deal(random, 'commit', [false, true]);
  const object = beginWrite(session, random, { repository, bytes: random.integer(isLarge ? 100_000 : 8_000) });
  const [body, path] = [contentOf(object), object.key];
  const oid = hash('sha256', body);
  if (isLarge) {
    const target = `/_hf/${bucket.name}/api/models/${tenant.name}/${repository}/lfs/${oid}/${body.length}`;
    const token = hubTokenOf(endpoint, tenant, bucket.name);
    if (!isSuccess(await session.send({ method: 'PUT', target, body, token }))) return false;
  }
  const change = isLarge
    ? { key: 'lfsFile', value: { path, algo: 'sha256', oid, size: body.length } }
    : { key: 'file', value: { path, encoding: 'base64', content: body.toString('base64') } };
  const answer = await sendCommit(session, object, change);
  if (!answer.body.includes('commitOid') || !endWrite(object, answer)) return false;
  await readBack(session, object);
  return true;
};

/** Deletes a file, and then the old commits. The other files must stay. */
export const deleteAndPrune: Action = async (session, random) => {
  const files = knownObjects(session).filter(({ site, deletion }) => site === session.endpoint.site && !deletion);
  const object = chooseObject(files, random);
  if (object === undefined) return false;
  object.deletion = { calledMs: now(), returnedMs: Infinity };
  const answer = await sendCommit(session, object, { key: 'deletedFile', value: { path: object.key } });
  if (!isSuccess(answer) || !answer.body.includes('commitOid')) return false;
  object.deletion.returnedMs = now();
  return isSuccess(await session.hub('POST', `api/models/${object.tenant}/${object.repository}/prune`, [{ keep: 3 }]));
};
