/** A bucket mirrors the site's own Hub, whose repositories are all private. Everyone may read its public ones. */
import { sessionAt } from '../checks/reader.ts';
import { policyOf } from '../deployment/accounts.ts';
import { mirrorBucket } from '../deployment/plan.ts';
import { type Action, chooseObject, knownObjects } from './objects.ts';
import { documentOf } from './session.ts';

const publicRead = {
  Effect: 'Allow',
  Principal: '*',
  Action: 's3:GetObject',
  Resource: `arn:aws:s3:::${mirrorBucket}/models/*`,
};

/** All nodes fetch a file at once. `Session` reports wrong bytes, and those that the hostile tenant gets. */
export const readAtMirror: Action = async (session, random) => {
  const { world, endpoint } = session;
  const object = chooseObject(knownObjects(session), random);
  const readers = world.deployment.site(endpoint.site).nodes.map((node) => sessionAt(world, node, mirrorBucket));
  const [first] = readers;
  if (object === undefined || first === undefined) return false;
  await first.s3('PUT', '');
  await first.s3('PUT', '?policy', documentOf(policyOf(publicRead)));
  const results = await Promise.all(readers.map((reader) => reader.exists(object)));
  await first.as(world.hostile).exists(object);
  await first.as({ ...world.hostile, proof: 'none' }).exists(object);
  session.lastFailure = first.lastFailure;
  return results.includes(true);
};
