/** Credentials that expire must work until then, and no longer. */

import { dayMs, hourMs } from '../../../src/base/units.ts';
import { type Ask, findText } from '../../support/client.ts';
import { presign } from '../../support/s3-signer.ts';
import { adminCall, eventually, readyNode, Unavailable } from '../checks/deferred.ts';
import { describeAnswer, endpointOf, isSuccess, send } from '../clients/endpoints.ts';
import { type OwnBucket, timestampedName } from '../clients/own-bucket.ts';
import { amzDateOf } from '../clients/signatures.ts';
import { policyOf } from '../deployment/accounts.ts';
import { rootKey, type Site } from '../deployment/deployment.ts';
import type { Node } from '../deployment/node.ts';
import { now } from '../timeline.ts';
import type { World } from '../world.ts';
import { hasTrueDate } from './calendar.ts';

export type Credential = {
  readonly name: string;
  readonly expiryMs: number;
  readonly key: typeof rootKey;
  readonly askAt: (node: Node) => Ask;
};

const urlLifeMs = 3.5 * dayMs;

/** Returns a session of a role and a presigned URL. Both list the bucket. */
export async function issueCredentials({ world, name, node }: OwnBucket): Promise<Credential[]> {
  const statement = { Effect: 'Allow', Action: 's3:ListBucket', Resource: `arn:aws:s3:::${name}` };
  const policy = policyOf(statement);
  const maxSessionSeconds = (12 * hourMs) / 1000;
  const role = await adminCall((call) =>
    node.admin.createRole({ name: timestampedName('aging'), policy, maxSessionSeconds }, call),
  );
  const form = `Action=AssumeRole&RoleArn=${role.arn}&RoleSessionName=aging&DurationSeconds=${maxSessionSeconds}`;
  const answer = await send(endpointOf(world.deployment.site(node.site), node), rootKey, {
    method: 'POST',
    target: '/',
    service: 'sts',
    body: Buffer.from(form),
    headers: [['content-type', 'application/x-www-form-urlencoded']],
  });
  if (!isSuccess(answer)) throw new Unavailable(`AssumeRole was answered with ${describeAnswer(answer)}`);
  const text = (field: string) => findText(answer.body.toString(), field) ?? '';
  const listing = { method: 'GET', target: `/${name}?max-keys=1` };
  const amzDate = amzDateOf(now());
  return [
    {
      name: 'session',
      expiryMs: now() + 1000 * maxSessionSeconds,
      key: { accessKeyId: text('AccessKeyId'), secretAccessKey: text('SecretAccessKey') },
      askAt: () => ({ ...listing, headers: [['x-amz-security-token', text('SessionToken')]] }),
    },
    {
      name: 'presigned URL',
      expiryMs: now() + urlLifeMs,
      key: rootKey,
      askAt: ({ host }) => {
        const request = {
          ...listing,
          amzDate,
          payload: 'UNSIGNED-PAYLOAD',
          headers: [['host', `${host.address}:9000`]],
        } as const;
        const { target } = presign(rootKey, request, { expires: String(urlLifeMs / 1000) });
        return { ...listing, target, isUnsigned: true };
      },
    },
  ];
}

/** Credentials follow the system clock, so they are not judged where it is wrong. */
export async function checkCredential(world: World, site: Site, credential: Credential, mustWork: boolean) {
  if (!hasTrueDate(site)) return;
  const { name, expiryMs, key, askAt } = credential;
  const use = (node: Node) => send(endpointOf(site, node), key, askAt(node));
  if (now() > expiryMs) {
    const answer = await use(await readyNode(site));
    world.timeline.count(`check: expired ${name}`, answer.status >= 400 && answer.status < 500);
    if (isSuccess(answer)) world.timeline.report('isolation', `Site ${site.name} accepts an expired ${name}.`);
  } else if (mustWork) {
    await eventually(world, `${name} before its expiry`, async () => {
      const answer = await use(await readyNode(site));
      return isSuccess(answer) ? undefined : describeAnswer(answer);
    });
  }
}
