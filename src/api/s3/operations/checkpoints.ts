/**
 * Checkpoints and their rules (docs/checkpoints.md). These operations are Copyset's own. Rules delete objects, so they
 * need the permissions of lifecycle rules. Replies are JSON, and errors are S3's.
 */

import { commitKey } from '../../../contracts/checkpoints/commit-keys.ts';
import type { CheckpointRule, CheckpointRuleChange, CommitRequest } from '../../../contracts/checkpoints/contract.ts';
import { defaultHub } from '../../../contracts/checkpoints/data.ts';
import { parentFolder } from '../../../contracts/checkpoints/last-files/names.ts';
import { type Notes, problemOfNotes } from '../../../contracts/checkpoints/provenance.ts';
import { checkKey } from '../../../contracts/s3/names.ts';
import { readDocument } from '../body.ts';
import { s3Error } from '../errors.ts';
import { encryptionHeaderNames, encryptionValues, newEncryption, parseFlag } from '../fields/encryption.ts';
import { fenceHeader, readFence } from '../fields/fence.ts';
import { type AnyOperation, type Call, jsonReply, type Operation, type Reply } from '../operation.ts';
import { requirePublicPrefix } from '../private-repositories.ts';
import type { BucketTarget } from '../request.ts';
import { DataStates, resolveData } from './checkpoint-data.ts';

const onRules = { level: 'bucket', when: { query: { 'copyset-checkpoint-rules': true } } } as const;

const getRules = {
  ...onRules,
  name: 'GetCopysetCheckpointRules',
  method: 'GET',
  action: 's3:GetLifecycleConfiguration',
  body: 'none',
  handle: (call) => rulesReply(call),
} as const satisfies Operation<BucketTarget>;

/** A request changes one rule, so that two teams that share a bucket cannot undo each other's changes. */
const putRule = {
  ...onRules,
  name: 'PutCopysetCheckpointRule',
  method: 'PUT',
  action: 's3:PutLifecycleConfiguration',
  body: 'document',
  handle: async (call) =>
    changeRules(call, { put: parseRule(Buffer.concat(await readDocument(call.body)).toString()) }),
} as const satisfies Operation<BucketTarget>;

const deleteRule = {
  ...onRules,
  name: 'DeleteCopysetCheckpointRule',
  method: 'DELETE',
  query: ['pattern'],
  action: 's3:PutLifecycleConfiguration',
  body: 'none',
  async handle(call) {
    const pattern = call.query.get('pattern');
    if (pattern === undefined) throw s3Error('InvalidArgument', 'pattern must name the rule to remove');
    return await changeRules(call, { remove: pattern });
  },
} as const satisfies Operation<BucketTarget>;

const listCheckpoints = {
  name: 'ListCopysetCheckpoints',
  level: 'bucket',
  method: 'GET',
  when: { query: { 'copyset-checkpoints': true } },
  query: ['after', 'prefix', 'rule', 'view'],
  action: 's3:ListBucket',
  // The preview of a rule reveals the other rules.
  additionalPermissions: (_, query) => (query.has('rule') ? [{ action: 's3:GetLifecycleConfiguration' }] : []),
  conditionValues: ({ query }) => ({ 's3:prefix': query.get('prefix') }),
  body: 'none',
  async handle(call) {
    const {
      target: { bucket },
      query,
      checkpoints,
      identity,
      requester,
      signal,
    } = call;
    const [states, options] = [new DataStates(call), { requester, signal }];
    const [prefix = '', after, rule, view] = ['prefix', 'after', 'rule', 'view'].map((name) => query.get(name));
    // The position within a run may follow a folder of any length.
    for (const key of [prefix, after?.replace(/\d{1,12}$/, '')]) if (key) checkKey(key);
    if (view === 'latest')
      return jsonReply(await states.inLatest(await checkpoints().latestCheckpoint(bucket, prefix, options)));
    if (view === 'one')
      return jsonReply(await states.inProgress(await checkpoints().checkpointProgress(bucket, prefix, options)));
    if (view !== undefined) throw s3Error('InvalidArgument', 'view must be latest or one');
    requirePublicPrefix(identity, prefix);
    const page = { prefix, after, rule: rule === undefined ? undefined : parseRule(rule) };
    return jsonReply(await states.inPage(await checkpoints().listCheckpoints(bucket, page, options)));
  },
} as const satisfies Operation<BucketTarget>;

/**
 * The reply reveals the run's newest step, so the sender must be allowed to list the run and not only the checkpoint.
 */
const commit = {
  name: 'CommitCopysetCheckpoint',
  level: 'bucket',
  method: 'POST',
  when: { query: { 'copyset-commit': true } },
  query: [
    'allow-smaller',
    'any-order',
    'bytes',
    'copied',
    'data',
    'etags',
    'files',
    'hub',
    'last-file',
    'notes',
    'prefix',
    'rollback',
    'step',
  ],
  headers: [fenceHeader, ...encryptionHeaderNames],
  action: 's3:ListBucket',
  additionalPermissions: (headers, query, { bucket }) => [
    {
      action: 's3:PutObject',
      // The number of the commit is not known yet, so the first one stands for all.
      resource: { bucket, key: commitKey(parentFolder(query.get('prefix') ?? ''), 0) },
      values: {
        ...encryptionValues(newEncryption(headers)),
        's3:if-none-match': query.has('copied') ? undefined : '*',
      },
      needsPolicy: true,
    },
  ],
  conditionValues: ({ query }) => ({ 's3:prefix': parentFolder(query.get('prefix') ?? '') }),
  body: 'none',
  async handle(call) {
    const { target, headers, checkpoints, requester, origin, signal } = call;
    const encryption = newEncryption(headers);
    if (encryption?.kind === 'sse-c')
      throw s3Error('InvalidRequest', 'The store must read a commit, so SSE-C is not possible');
    const options = { requester, origin, signal, encryption, fence: readFence(headers) };
    const result = await checkpoints().commitCheckpoint(target.bucket, await readCommit(call), options);
    const checkpoint = await new DataStates(call).inCheckpoint(result.checkpoint);
    return { ...jsonReply({ ...result, checkpoint }), changedKeys: [result.key] };
  },
} as const satisfies Operation<BucketTarget>;

async function readCommit(call: Call<BucketTarget>): Promise<CommitRequest> {
  const { query } = call;
  const flag = (name: string) => parseFlag(query.get(name), name);
  const count = (name: string) => {
    const text = query.get(name) ?? '';
    if (/^[0-9]{1,15}$/.test(text)) return Number(text);
    throw s3Error('InvalidArgument', `${name} must be a whole number from 0 on, with at most 15 digits`);
  };
  const [path = '', lastFile] = [query.get('prefix'), query.get('last-file')];
  checkKey(`${path}${lastFile ?? ''}`);
  if (flag('copied')) {
    if (query.has('data') || query.has('notes')) throw s3Error('InvalidArgument', 'copied keeps the data and notes');
    if (query.has('etags')) return { path, isCopied: true, etags: query.get('etags') };
    throw s3Error('InvalidArgument', 'copied needs the etags of the files that were compared; upgrade the client');
  }
  const expected =
    query.has('files') || query.has('bytes') ? { files: count('files'), bytes: count('bytes') } : undefined;
  const flags = { isRollback: flag('rollback'), allowsSmaller: flag('allow-smaller'), isAnyOrder: flag('any-order') };
  const [step, urls, notes] = [count('step'), parseJson(query, 'data'), parseJson(query, 'notes')];
  if (urls !== undefined && !(Array.isArray(urls) && urls.every((url) => typeof url === 'string')))
    throw s3Error('InvalidArgument', 'data must be a list of URLs');
  const problem = notes === undefined ? undefined : problemOfNotes(notes);
  if (problem !== undefined) throw s3Error('InvalidRequest', problem);
  const data = urls && (await resolveData(call, urls, query.get('hub') ?? defaultHub));
  return { path, step, expected, lastFile, ...flags, data, notes: notes as Notes | undefined };
}

function parseJson(query: ReadonlyMap<string, string>, name: string): unknown {
  const text = query.get(name);
  try {
    return text === undefined ? undefined : JSON.parse(text);
  } catch {
    throw s3Error('InvalidArgument', `${name} must be JSON`);
  }
}

async function changeRules(call: Call<BucketTarget>, change: CheckpointRuleChange): Promise<Reply> {
  await call.store.changeBucket(call.target.bucket, { checkpointRules: change }, { signal: call.signal });
  return rulesReply(call);
}

async function rulesReply({ target, checkpoints, signal }: Call<BucketTarget>): Promise<Reply> {
  return jsonReply({ rules: await checkpoints().listCheckpointRules(target.bucket, { signal }) });
}

const maxRuleCharacters = 8192;

const ruleTypes: Readonly<Record<string, string>> = {
  pattern: 'string',
  keep: 'number',
  every: 'number',
  sites: 'number',
  graceMs: 'number',
  allowsSmaller: 'boolean',
  cold: 'boolean',
} satisfies Record<keyof CheckpointRule, string>;

/** The store checks the values. Unknown fields are refused, because a misspelled `every` would delete too much. */
function parseRule(text: string): CheckpointRule {
  const fields = Object.entries(ruleTypes).map(([name, type]) => `${name} (${type})`);
  const malformed = () => s3Error('InvalidRequest', `A rule is a JSON object with the fields ${fields.join(', ')}`);
  if (text.length > maxRuleCharacters) throw malformed();
  let rule: unknown;
  try {
    rule = JSON.parse(text);
  } catch {
    throw malformed();
  }
  if (typeof rule !== 'object' || rule === null || !('pattern' in rule)) throw malformed();
  if (Object.entries(rule).some(([name, value]) => ruleTypes[name] !== typeof value)) throw malformed();
  return rule as CheckpointRule;
}

export const checkpointOperations: readonly AnyOperation[] = [listCheckpoints, commit, getRules, putRule, deleteRule];
