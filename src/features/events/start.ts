/** Reads the secrets of the webhooks, and starts sending events to them. */

import { asBuffer } from '../../base/bytes.ts';
import { systemClock } from '../../base/clock.ts';
import { CopysetError } from '../../base/errors.ts';
import { systemRandom } from '../../base/random.ts';
import { readSecret } from '../../contracts/options/secret-files.ts';
import type { Feature, Host } from '../../store/admin/feature.ts';
import { ensureSecretFile, secretPath } from '../../store/startup/secret-files.ts';
import { Notifier } from './notifier.ts';
import { eventOptions, type WebhookSpec } from './options.ts';

export type EventSettings = {
  /** Where buckets may send events, the directory with the secrets, and how many events may wait for each. */
  readonly webhooks?: readonly WebhookSpec[] | undefined;
  readonly webhookSecrets?: string | undefined;
  readonly maxWaitingEvents?: number | undefined;
  readonly region: string;
};

export async function startEvents(host: Host<EventSettings>): Promise<Feature> {
  const { options, stack, account, storage, runner, log } = host;
  const webhooks = [];
  for (const spec of options.webhooks ?? [])
    webhooks.push({ ...spec, secret: await readWebhookSecret(await findSecretFile(options, spec.name)) });
  const notifier = new Notifier({
    kv: storage.context.kv,
    clock: systemClock,
    log,
    webhooks,
    passedMs: () => storage.context.stamps.passedMs(),
    maxWaiting: options.maxWaitingEvents ?? eventOptions.maxWaitingEvents.default,
    sender: () => ({ region: options.region, accountId: account.current.accountId }),
    isCatalogOld: () => storage.history?.isOld === true,
    runner,
  });
  stack.defer(() => notifier.stop());
  return {
    service: {},
    report: async (_, call) => {
      const { issues, ...fields } = await notifier.report(call);
      return { fields, issues };
    },
  };
}

const howToCreate = '`echo "whsec_$(openssl rand -base64 32)"` prints one';

/** A node never creates a secret, because all nodes must sign with the same one. */
async function findSecretFile(
  { webhookSecrets, directory, catalog }: Host<EventSettings>['options'],
  name: string,
): Promise<string> {
  if (webhookSecrets !== undefined) return secretPath(webhookSecrets, name);
  if (catalog !== undefined) {
    const advice = `Set webhook-secrets to a directory with the file ${name}, the same on all nodes; ${howToCreate}`;
    throw new CopysetError('request.invalid', `Webhook ${name} needs a secret. ${advice}`);
  }
  const generate = () => `whsec_${asBuffer(systemRandom.bytes(32)).toString('base64')}`;
  return await ensureSecretFile(`${directory}/webhook-secrets`, name, generate);
}

async function readWebhookSecret(path: string): Promise<Uint8Array> {
  const [, base64] = /^whsec_([A-Za-z0-9+/]{32,}={0,2})$/.exec(await readSecret(path)) ?? [];
  if (base64 !== undefined) return Buffer.from(base64, 'base64');
  const problem = `${path} must contain whsec_ and at least 24 bytes in Base64`;
  throw new CopysetError('request.invalid', `${problem}; ${howToCreate}`);
}
