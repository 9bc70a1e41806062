/** Reports missing keys, and rewraps the keys of objects. */

import type { CallOptions } from '../../../base/async/abort.ts';
import { CopysetError, toCopysetError } from '../../../base/errors.ts';
import type { JobControl } from '../../../base/jobs/jobs.ts';
import { counted } from '../../../base/text/counted.ts';
import type { EncryptionService, EncryptionStatus } from '../../../contracts/admin/encryption-service.ts';
import { type Issue, issue } from '../../../contracts/admin/issues.ts';
import { readUsedKeys } from '../../catalog/used-keys.ts';
import type { KeyReport, NodeReport } from '../../cluster/node-calls.ts';
import { rewrapAll } from '../../object/encryption/rewrap.ts';
import type { ServiceDependencies } from '../service-dependencies.ts';

const maxFindings = 100;

export function encryptionService({ storage: { context }, jobs, cluster }: ServiceDependencies): EncryptionService {
  const rewrap = async (job: JobControl) => {
    let kept = 0;
    await rewrapAll(context, {
      signal: job.signal,
      raiseBarrier: cluster?.raiseBarrier ?? ((options) => context.writes.raiseBarrier(context.kv, options)),
      onRewrapped: () => job.advance(1),
      onKept: (key, problem) => {
        if (++kept <= maxFindings) job.find({ where: key, problem });
      },
    });
    if (kept === 0) return;
    throw new CopysetError(
      'precondition_failed',
      `${counted(kept, 'object still needs', 'objects still need')} an older key`,
    );
  };
  return { rewrapKeys: (_, options) => jobs.follow(jobs.start({ kind: 'rewrap', unit: 'records' }, rewrap), options) };
}

export async function keyReport({ storage }: ServiceDependencies): Promise<KeyReport> {
  const { ring, service } = storage.context.keys ?? {};
  const failures = service?.problem === undefined ? [] : [service.problem];
  const file = await ring?.reread().catch((error: unknown) => void failures.push(toCopysetError(error).message));
  const keys = file?.keys ?? [];
  return { currentKey: keys.find(({ state }) => state === 'current')?.id, ids: keys.map(({ id }) => id), failures };
}

export async function encryptionStatus(deps: ServiceDependencies, options: CallOptions): Promise<EncryptionStatus> {
  const { kv, keys } = deps.storage.context;
  const neededKeys = await readUsedKeys(kv, options);
  const { ids, ...own } = await keyReport(deps);
  const missingKeys = neededKeys.filter((id) => !ids.includes(id));
  return { ...own, neededKeys, missingKeys, keyService: keys?.service?.url };
}

/** Describes the problems of this node, whose name is `self`, and of those that have reported. */
export function encryptionProblems(
  own: EncryptionStatus,
  self: string | undefined,
  reports: ReadonlyMap<string, NodeReport>,
): Issue[] {
  const others = [...reports].flatMap(([node, { keys }]) => {
    if (keys === undefined) return [];
    const missingKeys = own.neededKeys.filter((id) => !keys.ids.includes(id));
    return problemsOf(`Node ${node}`, node, { missingKeys, failures: keys.failures });
  });
  return [...problemsOf('This server', self, own), ...others];
}

function problemsOf(
  server: string,
  node: string | undefined,
  { missingKeys, failures }: Pick<EncryptionStatus, 'missingKeys' | 'failures'>,
): Issue[] {
  const missing =
    `${server} lacks master key ${missingKeys.join(', ')}, so it cannot read some encrypted objects. Give it the ` +
    'master key file of the server that wrote them; see `master-key-file`.';
  return [
    ...failures.map((failure) =>
      issue('encryption.keys_failed', { node }, `${server} cannot get encryption keys: ${failure}`),
    ),
    ...(missingKeys.length === 0 ? [] : [issue('encryption.key_missing', { node }, missing)]),
  ];
}
