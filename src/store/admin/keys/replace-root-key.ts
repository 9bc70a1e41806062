/** Begins to replace the root key, and says what is left to do. access/data-key.ts describes the steps. */

import type { CallOptions } from '../../../base/async/abort.ts';
import { CopysetError } from '../../../base/errors.ts';
import type { AccessKeyService } from '../../../contracts/admin/contract.ts';
import { type Issue, issue } from '../../../contracts/admin/issues.ts';
import type { RootKeyReplacement } from '../../../contracts/admin/root-key-replacement.ts';
import { refuseUnexpandedSecret } from '../../../contracts/options/unexpanded.ts';
import { isSecretKey, secretKeyRules } from '../../../contracts/s3/access-key-syntax.ts';
import { SecretBox } from '../../access/credentials.ts';
import {
  adminKeysOf,
  beginReplacement,
  readReplacedKeyIds,
  readReplacement,
  rootKeyIdOf,
} from '../../access/data-key.ts';
import { listAccessKeys } from '../../catalog/access-keys.ts';
import { readSiteState } from '../../catalog/nodes.ts';
import { allEdges, edgeCodec } from '../../catalog/records/attachment.ts';
import { collectRecords } from '../../catalog/stored.ts';
import type { Kv } from '../../kv/kv.ts';
import { newAccessKey } from '../../startup/directory/root-key.ts';
import type { ServiceDependencies } from '../service-dependencies.ts';

type Dependencies = Pick<
  ServiceDependencies,
  'storage' | 'account' | 'dataKey' | 'saveRootKey' | 'group' | 'admittedNodes'
>;
type Input = Parameters<AccessKeyService['replaceRootKey']>[0];

const maxExamples = 5;

/** Calls must not overlap, because the saved key must be the one that the catalog accepts. */
export async function replaceRootKey(
  deps: Dependencies,
  input: Input,
  options: CallOptions,
): Promise<RootKeyReplacement> {
  const { storage, account, dataKey, saveRootKey } = deps;
  const { secretAccessKey, keepAdminKeys: keepsAdminKeys = false } = input;
  const { kv, random } = storage.context;
  const group = await deps.group.status(options);
  const nodes = saveRootKey === undefined ? [] : (deps.admittedNodes?.() ?? []).map(({ name }) => name);
  const hasNodes = nodes.length > 1;
  checkSecret(secretAccessKey, { hasNodes, isInGroup: group !== undefined, isConfigured: saveRootKey === undefined });
  const running = account().key;
  const key = secretAccessKey === undefined ? newAccessKey(random) : { ...running, secretAccessKey };
  const secrets = { runningSecret: running.secretAccessKey, rootSecret: key.secretAccessKey };
  await refuseThirdKey(kv, Object.values(secrets), options);
  const wasPending = (await readReplacement(kv, options)) !== undefined;
  await refuseUselessKey(kv, { ...secrets, dataKey, wasPending }, options);

  // The catalog is about to forget the key of an earlier call, so no start may find that key any more.
  await saveRootKey?.(undefined);
  await beginReplacement({ kv, random }, { ...secrets, dataKey, keepsAdminKeys }, options);
  if (secrets.rootSecret !== secrets.runningSecret) await saveRootKey?.(key);

  const needsRestart = (await readReplacement(kv, options)) !== undefined;
  const adminKeys = needsRestart && !keepsAdminKeys ? adminKeysOf(await listAccessKeys(kv, options)) : [];
  return {
    accessKeyId: key.accessKeyId,
    needsRestart,
    isWithdrawn: wasPending && !needsRestart,
    isSaved: saveRootKey !== undefined,
    ...(hasNodes && { nodes }),
    adminKeys: adminKeys.map(({ accessKeyId, name }) => ({ accessKeyId, name })),
    otherSites: group?.sites.map(({ name }) => name).filter((name) => name !== group.self) ?? [],
  };
}

function checkSecret(
  secret: string | undefined,
  site: { readonly hasNodes: boolean; readonly isInGroup: boolean; readonly isConfigured: boolean },
) {
  refuseUnexpandedSecret(secret);
  // The catalog stores the data key encrypted with this secret, even if no server can ever be started with it.
  if (secret !== undefined && !isSecretKey(secret))
    throw new CopysetError('request.invalid', `secretAccessKey must have ${secretKeyRules}`, {
      details: { field: 'secretAccessKey' },
    });
  if (secret !== undefined || !(site.isInGroup || site.isConfigured || site.hasNodes)) return;
  const reason =
    site.isInGroup || site.hasNodes
      ? `All ${site.isInGroup ? 'sites of a group' : 'nodes'} must have the same root key`
      : 'The root key is in the configuration';
  throw new CopysetError(
    'request.invalid',
    `${reason}: write a new secret to a file, and give it with --root-secret-key-file`,
  );
}

type Change = {
  readonly runningSecret: string;
  readonly rootSecret: string;
  readonly dataKey: Uint8Array | undefined;
  readonly wasPending: boolean;
};

/** Refuses a root key that would not shut out a thief. */
async function refuseUselessKey(kv: Kv, change: Change, options: CallOptions): Promise<void> {
  const { runningSecret, rootSecret, dataKey, wasPending } = change;
  const refuse = (message: string) => new CopysetError('precondition_failed', message);
  if (dataKey === undefined) throw refuse('Start the store with its previous root key, then replace it');
  const replaced = await readReplacedKeyIds(kv, options);
  const advice = 'Write a new secret to the file with `openssl rand -hex 20`, and use that at every site';
  if (rootSecret !== runningSecret && replaced.includes(rootKeyIdOf(rootSecret)))
    throw refuse(`That root key has been replaced, and cannot be used again. ${advice}`);
  // The running key is accepted only to repeat a replacement, because a thief may have it.
  if (rootSecret === runningSecret && !wasPending && replaced.length === 0)
    throw refuse(`That is the current root key, and the secret between nodes has never been replaced. ${advice}`);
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

/** Returns the problems of the root key for `status`. */
export async function rootKeyProblems(deps: Dependencies, options: CallOptions): Promise<Issue[]> {
  const problems = await unknownKeyProblems(deps, options);
  if ((await readReplacement(deps.storage.context.kv, options)) === undefined) return problems;
  const message =
    'The root key is being replaced, but this server still accepts the old one. ' +
    'Stop all servers of this site, and then start them with the new root key.';
  return [...problems, issue('root_key.not_replaced', {}, message)];
}

/** A root key that cannot decrypt the data key is a problem as long as that shuts out an access key, role or edge. */
export async function unknownKeyProblems(
  { storage, account, dataKey }: Dependencies,
  options: CallOptions,
): Promise<Issue[]> {
  if (dataKey !== undefined) return [];
  const { kv } = storage.context;
  const box = new SecretBox({ dataKey, rootSecret: account().key.secretAccessKey });
  const keys = await listAccessKeys(kv, options);
  const edges = await collectRecords(kv, edgeCodec, allEdges, options);
  const refused = [
    ...keys.filter((key) => !box.canDecrypt(key.accessKeyId, key.encryptedSecret)).map((key) => key.accessKeyId),
    ...edges.filter((edge) => !box.canDecrypt(edge.id, edge.encryptedSecret)).map((edge) => `edge ${edge.name}`),
  ];
  if (refused.length === 0) return [];
  const more = refused.length > maxExamples ? ` and ${refused.length - maxExamples} more` : '';
  const message =
    'The root key was changed without being announced, so these access keys, roles and edges are refused: ' +
    `${refused.slice(0, maxExamples).join(', ')}${more}. Stop all servers of this site, and start them with the ` +
    'previous root key. You can then replace it as docs/operating/replace-secrets.md describes. If the previous root ' +
    'key is lost, remove what is refused and create it again.';
  return [issue('root_key.unknown', {}, message)];
}
