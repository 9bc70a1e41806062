/** Begins to replace the root key, and says what is left to do. access/data-key.ts describes the steps. */
import { adminKeysOf } from '../access/admin-keys.ts';
import { beginReplacement, readReplacement, rootKeyIdOf } from '../access/data-key.ts';
import type { AccessKeyService } from '../admin/contract.ts';
import { type Issue, issue } from '../admin/issues.ts';
import type { RootKeyReplacement } from '../admin/root-key-replacement.ts';
import type { CallOptions } from '../base/async/abort.ts';
import { CopysetError } from '../base/errors.ts';
import { listAccessKeys } from '../catalog/access-keys.ts';
import { raiseFormatLevel, safeguardFormatLevel } from '../catalog/format-level.ts';
import { readSiteState } from '../catalog/nodes.ts';
import { secretKey } from '../config/value.ts';
import type { Kv } from '../kv/kv.ts';
import { newAccessKey } from '../storage/directory/root-key.ts';
import type { ServiceParts } from './service-parts.ts';

type Parts = Pick<ServiceParts, 'storage' | 'account' | 'dataKey' | 'saveRootKey' | 'sites'>;
type Input = Parameters<AccessKeyService['replaceRootKey']>[0];

/** Calls must not overlap, because the saved key must be the one that the catalog accepts. */
export async function replaceRootKey(parts: Parts, input: Input, options: CallOptions): Promise<RootKeyReplacement> {
  const { storage, account, dataKey, saveRootKey, sites } = parts;
  const { secretAccessKey, keepAdminKeys: keepsAdminKeys = false } = input;
  const { kv, random } = storage.context;
  const group = await sites.group.status(options);
  checkSecret(secretAccessKey, { isInGroup: group !== undefined, isConfigured: saveRootKey === undefined });
  const running = account().key;
  const key = secretAccessKey === undefined ? newAccessKey(random) : { ...running, secretAccessKey };
  const secrets = { runningSecret: running.secretAccessKey, rootSecret: key.secretAccessKey };
  await refuseThirdKey(kv, Object.values(secrets), options);
  if (group !== undefined) await raiseFormatLevel(kv, safeguardFormatLevel, options);

  // The catalog is about to forget the key of an earlier call, so no start may find that key any more.
  await saveRootKey?.(undefined);
  await beginReplacement({ kv, random }, { ...secrets, dataKey, keepsAdminKeys }, options);
  if (secrets.rootSecret !== secrets.runningSecret) await saveRootKey?.(key);

  const needsRestart = (await readReplacement(kv, options)) !== undefined;
  const adminKeys = needsRestart && !keepsAdminKeys ? adminKeysOf(await listAccessKeys(kv, options)) : [];
  return {
    accessKeyId: key.accessKeyId,
    needsRestart,
    isSaved: saveRootKey !== undefined,
    adminKeys: adminKeys.map(({ accessKeyId, name }) => ({ accessKeyId, name })),
    otherSites: group?.sites.map(({ name }) => name).filter((name) => name !== group.self) ?? [],
  };
}

function checkSecret(
  secret: string | undefined,
  site: { readonly isInGroup: boolean; readonly isConfigured: boolean },
) {
  // The catalog stores the data key encrypted with this secret, even if no server can ever be started with it.
  if (secret !== undefined && secretKey.read(secret) === undefined)
    throw new CopysetError('request.invalid', `secretAccessKey must have ${secretKey.form}, without spaces and "`, {
      details: { field: 'secretAccessKey' },
    });
  if (secret !== undefined || !(site.isInGroup || site.isConfigured)) return;
  const reason = site.isInGroup
    ? 'All sites of a group must have the same root key'
    : 'The root key is in the configuration';
  throw new CopysetError(
    'request.invalid',
    `${reason}: write a new secret to a file, and give it with --root-secret-key-file`,
  );
}

/** A node that has restarted with the key of an earlier call could not start again after this call. */
async function refuseThirdKey(kv: Kv, secrets: readonly string[], options: CallOptions): Promise<void> {
  const ids = secrets.map(rootKeyIdOf);
  const { nodes } = await readSiteState(kv, options);
  const other = nodes.find(({ isLive, heartbeat: { rootKeyId } }) => isLive && rootKeyId && !ids.includes(rootKeyId));
  if (other === undefined) return;
  throw new CopysetError(
    'precondition_failed',
    `Node ${other.name} runs with another root key, because an earlier replacement is not finished. ` +
      'Start all nodes with the same root key first',
  );
}

/** Returns a problem for `status` as long as a root key that is being replaced opens something. */
export async function replacementProblems(
  { storage, account }: Pick<Parts, 'storage' | 'account'>,
  options: CallOptions,
): Promise<Issue[]> {
  const replacement = await readReplacement(storage.context.kv, options);
  if (replacement === undefined) return [];
  const state =
    replacement.rootKeyId === rootKeyIdOf(account().key.secretAccessKey)
      ? 'The root key is being replaced, but this server still accepts the old one.'
      : 'This node has the new root key, but the secret between the nodes is still the old one.';
  const advice = 'Stop all servers of this site, and then start them with the new root key.';
  return [issue('root_key.not_replaced', {}, `${state} ${advice}`)];
}
