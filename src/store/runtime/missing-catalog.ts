/** Lets a node say on its admin socket why it has no catalog or does not serve yet, and what to do. */
import type { CallOptions } from '../../base/async/abort.ts';
import { deadline, settlesWithin, systemClock } from '../../base/clock.ts';
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import type { JobProgress } from '../../base/jobs/job-progress.ts';
import { cmd, sh } from '../../base/shell.ts';
import type { AdminService } from '../../contracts/admin/contract.ts';
import { movedNodesAdvice, slowDiskHint } from '../../contracts/admin/managed-members.ts';
import { type OperationName, operationNames, operations } from '../../contracts/admin/operations.ts';
import { describeSystemDisk } from '../../contracts/admin/system-disk.ts';
import type { ManagedNode } from '../managed-etcd/managed-node.ts';
import { answerOf } from '../managed-etcd/members/dependencies.ts';
import { describeMove } from '../managed-etcd/open-store.ts';

/** How a store that does not serve yet answers its operator. */
export type StartupReporter = {
  /** Why the start is delayed, if it is. */
  readonly readiness: { readonly startProblem: string | undefined; readonly isCatalogLocked: boolean };
  /** Serves these operations on the admin socket of the data directory. */
  readonly serveLocally: (service: AdminService) => Promise<{ close(): Promise<void> }>;
};

/** Refuses every operation with `not_serving` until `open` has ended. The data directory must be locked. */
export async function explainWhileWaiting<T>(
  node: ManagedNode,
  { readiness, serveLocally }: StartupReporter,
  open: () => Promise<T>,
): Promise<T> {
  const service = refusing(() => refusal(node, readiness));
  const admin = await serveLocally(explainFullDisks(node, service));
  try {
    return await open();
  } finally {
    await admin.close();
  }
}

const quickOpeningMs = 1_000;

/** Works like `explainWhileWaiting` while a node opens its volumes, so that `status` does not advise starting it. */
export async function explainWhileOpening<T>({ serveLocally }: StartupReporter, opening: Promise<T>): Promise<T> {
  if (await settlesWithin(opening, quickOpeningMs, { clock: systemClock })) return opening;
  const details = { hint: "wait for it. Large volumes can take minutes, and the node's log shows the progress" };
  const service = refusing(() => new CopysetError('not_serving', 'This node is opening its volumes', { details }));
  const admin = await serveLocally(service);
  try {
    return await opening;
  } finally {
    await admin.close();
  }
}

function refusing(reason: () => CopysetError): AdminService {
  const refuse = () => {
    throw reason();
  };
  return Object.fromEntries(operationNames.map((name) => [name, refuse])) as unknown as AdminService;
}

/** Adds the same advice to the failure of `status` on a node that has lost its catalog while it was serving. */
export function explainInStatus(node: ManagedNode | undefined, service: AdminService): AdminService {
  if (node === undefined) return service;
  const status: AdminService['status'] = (input, call) =>
    service.status(input, call).catch((cause: unknown) => {
      if (!isCopysetError(cause, 'kv.unreachable', 'timeout')) throw cause;
      throw new CopysetError(cause.code, cause.message, { cause, details: { hint: adviceOf(node) } });
    });
  return explainFullDisks(node, { ...service, status });
}

/** Names the cause if an operation lacks the catalog while the system disk of a voter is full. */
function explainFullDisks(node: ManagedNode, service: AdminService): AdminService {
  const explained =
    (name: OperationName): AdminService['status'] =>
    async (input, call) => {
      try {
        return await service[name as 'status'](input, call);
      } catch (cause) {
        throw await withFullDisks(node, cause, call);
      }
    };
  const explainedStream = (name: OperationName): AdminService['verifyCatalog'] =>
    async function* (input, call) {
      try {
        for await (const item of service[name as 'verifyCatalog'](input, call))
          yield item.state === 'failed' ? await explainFailedJob(node, item, call) : item;
      } catch (cause) {
        throw await withFullDisks(node, cause, call);
      }
    };
  const wrap = (name: OperationName) => (operations[name].reply === 'stream' ? explainedStream(name) : explained(name));
  return { ...service, ...Object.fromEntries(operationNames.map((name) => [name, wrap(name)])) };
}

/** The report of a job has no hint, so the remedy becomes part of its error. */
async function explainFailedJob(node: ManagedNode, job: JobProgress, call: CallOptions | undefined) {
  if (job.errorCode === undefined) return job;
  const cause = new CopysetError(job.errorCode, job.error ?? '');
  const error = await withFullDisks(node, cause, call);
  return error === cause ? job : { ...job, error: `${error.message}. ${String(error.details?.hint)}` };
}

async function withFullDisks<T>(node: ManagedNode, cause: T, call: CallOptions | undefined): Promise<T | CopysetError> {
  if (!isCopysetError(cause, 'kv.unreachable', 'kv.unknown_outcome', 'timeout', 'not_serving')) return cause;
  const full = (node.file.halted ?? node.file.movedTo) === undefined ? await findFullDisks(node, call) : [];
  if (full[0] === undefined) return cause;
  const message = [...full.map(({ problem }) => problem), `etcd needs that disk: ${cause.message}`].join('. ');
  return new CopysetError(cause.code, message, { cause, details: { ...cause.details, hint: full[0].remedy } });
}

const reportTimeoutMs = 1_000;

async function findFullDisks(node: ManagedNode, call: CallOptions | undefined) {
  // The code for managed etcd is loaded on demand, because its libraries delay the start.
  const { memberReportCall } = await import('../managed-etcd/members/connection.ts');
  const { record, voters } = node.file;
  using limit = deadline(systemClock, reportTimeoutMs, 'asking the nodes about their disks', call);
  const asking = record.nodes
    .filter(({ client }) => voters.includes(client))
    .map(async ({ name, address }) => {
      const report = await answerOf(node.ask(address, memberReportCall, undefined, limit));
      return report?.fullDisk === undefined ? [] : [describeSystemDisk(report.fullDisk, name)];
    });
  return (await Promise.all(asking)).flat();
}

function refusal(
  node: ManagedNode,
  { startProblem: delay, isCatalogLocked }: StartupReporter['readiness'],
): CopysetError {
  const { file, member, self } = node;
  const notServing = (message: string, hint: string) => new CopysetError('not_serving', message, { details: { hint } });
  if (file.halted !== undefined) return notServing(file.halted, 'a restart alone does not help');
  if (delay === undefined) return notServing(`Node ${self.name} is starting`, 'try again in a moment');
  // A recovery would bring back the catalog as it was before the move.
  if (file.movedTo !== undefined) return notServing(describeMove(file.movedTo), 'the site serves again after the move');
  if (isCatalogLocked) return notServing(delay, 'the catalog answers, so it needs no recovery');
  const own = member.failure === undefined ? '' : ` Its own member of etcd has failed: ${member.failure}.`;
  return notServing(`Node ${self.name} waits for its catalog.${own} ${delay}`, adviceOf(node));
}

function adviceOf({ file, directory, disks: { suspects } }: ManagedNode): string {
  if (suspects.length > 0) return slowDiskHint(suspects);
  const nodes = file.record.nodes.map((node) => (node.id === file.self.id ? file.self : node));
  const voters = nodes.filter(({ client }) => file.voters.includes(client)).map(({ name }) => name);
  return (
    `most members of etcd (on ${voters.join(', ')}) must run and reach each other. ` +
    `${movedNodesAdvice(sh`copyset node reconnect NEW_ADDRESSES --dir ${directory}`)}. ` +
    `${cmd`copyset catalog recover --dir ${directory}`} names the next step`
  );
}
