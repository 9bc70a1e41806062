/** Gives the `events` module what it needs from this server, above all the webhooks and their secrets. */

import { join, resolve } from 'node:path';
import { asBuffer, utf8 } from '../../base/bytes.ts';
import { systemClock } from '../../base/clock.ts';
import { eventOptions } from '../../base/config/event-options.ts';
import { CopysetError } from '../../base/errors.ts';
import type { Log } from '../../base/observe/log.ts';
import { systemRandom } from '../../base/random.ts';
import type { ServerOptions } from '../../server/running-server.ts';
import { readSecret } from '../../server/server-options.ts';
import { openOsDisk } from '../../store/disk/os/os-disk.ts';
import { readWholeFile, replaceFile } from '../../store/disk/whole-file.ts';
import type { Duties } from '../../store/maintenance/duties.ts';
import { makeDirectory } from '../../store/storage/directory/make-directory.ts';
import type { Storage } from '../../store/storage/storage.ts';
import { Notifier } from '../events/notifier.ts';
import type { ServerAccount } from '../sites/start.ts';

type Parts = {
  readonly options: ServerOptions;
  readonly account: ServerAccount;
  readonly storage: Storage;
  readonly duties: Duties;
  readonly log: Log;
};

export async function connectWebhooks(stack: AsyncDisposableStack, parts: Parts): Promise<Notifier> {
  const { options, account, storage, duties, log } = parts;
  const webhooks = [];
  for (const spec of options.webhooks ?? [])
    webhooks.push({ ...spec, secret: await readWebhookSecret(await findSecretFile(options, spec.name)) });
  const notifier = new Notifier({
    ...{ kv: storage.context.kv, clock: systemClock, log, webhooks },
    passedMs: () => storage.context.stamps.passedMs(),
    maxWaiting: options.maxWaitingEvents ?? eventOptions.maxWaitingEvents.default,
    sender: () => ({ region: options.region, accountId: account.current.accountId }),
    isCoordinator: () => duties.isCoordinator(),
  });
  return stack.adopt(notifier, () => notifier.stop());
}

const howToCreate = '`echo "whsec_$(openssl rand -base64 32)"` prints one';

/** A node never creates a secret, because all nodes must sign with the same one. */
async function findSecretFile({ webhookSecrets, directory, catalog }: ServerOptions, name: string): Promise<string> {
  if (webhookSecrets !== undefined) return resolve(webhookSecrets, name);
  if (catalog !== undefined) {
    const advice = `Set webhook-secrets to a directory with the file ${name}, the same on all nodes; ${howToCreate}`;
    throw new CopysetError('request.invalid', `Webhook ${name} needs a secret. ${advice}`);
  }
  const path = join(directory, 'webhook-secrets');
  await makeDirectory(path);
  const disk = openOsDisk(path);
  if ((await readWholeFile(disk, name)) === undefined)
    await replaceFile(disk, name, utf8(`whsec_${asBuffer(systemRandom.bytes(32)).toString('base64')}\n`));
  return join(path, name);
}

async function readWebhookSecret(path: string): Promise<Uint8Array> {
  const [, base64] = /^whsec_([A-Za-z0-9+/]{32,}={0,2})$/.exec(await readSecret(path)) ?? [];
  if (base64 !== undefined) return Buffer.from(base64, 'base64');
  const problem = `${path} must contain whsec_ and at least 24 bytes in Base64`;
  throw new CopysetError('request.invalid', `${problem}; ${howToCreate}`);
}
