/** Runs batches that write. Their entries run at once, so that they share the syncs of volumes and of the catalog. */
import { mapBounded } from '../../../base/async/promises.ts';
import { eachInSteps } from '../../../base/async/steps.ts';
import { systemClock } from '../../../base/clock.ts';
import { isLastFile, rankOf } from '../../../contracts/checkpoints/last-files/names.ts';
import { s3Error, toFailure } from '../errors.ts';
import type { BodySink } from '../http/transport.ts';
import type { Reply } from '../operation.ts';
import type { Answer, Entry, EntryRunner } from './contract.ts';
import { Index } from './results.ts';

const maxRunningEntries = 128;

/** Resolves with the answers in the order of the entries. If it rejects, nothing has been written. */
export async function writeAll(entries: readonly Entry[], runner: EntryRunner<Reply>): Promise<Answer<Reply>[]> {
  refuseRepeatedKeys(entries);
  await runner.requireHere(entries);
  const answers = new Map<Entry, Answer<Reply>>();
  let failedKey: string | undefined;
  for (const stage of stagesOf(entries)) {
    const refusal = failedKey === undefined ? undefined : heldBack(failedKey);
    await mapBounded(stage, maxRunningEntries, async (entry) => {
      const answer = refusal === undefined ? await runner.run(entry) : runner.refuse(entry, refusal);
      answer.end(0);
      answers.set(entry, answer);
      if (answer.error !== undefined) failedKey ??= entry.key;
    });
  }
  return entries.flatMap((entry) => answers.get(entry) ?? []);
}

function refuseRepeatedKeys(entries: readonly Entry[]): void {
  const keys = new Set<string>();
  const repeated = entries.find(({ key }) => keys.size === keys.add(key).size);
  if (repeated !== undefined)
    throw s3Error('InvalidRequest', `A batch can write a key only once, but has ${repeated.key.slice(0, 1024)} twice`);
}

/** The first stage has all ordinary files. Each further one has the last files of one rank. */
function stagesOf(entries: readonly Entry[]): Entry[][] {
  const stages = Map.groupBy(entries, ({ key }) => (isLastFile(key) ? rankOf(key) : Number.MIN_SAFE_INTEGER));
  return [...stages].sort(([left], [right]) => left - right).map(([, stage]) => stage);
}

function heldBack(failedKey: string) {
  const problem = `This file marks its folder as complete, but ${failedKey.slice(0, 1024)} was not written`;
  return s3Error('OperationAborted', `${problem}; write that first`);
}

/** An answer with one of these statuses tells the client the state of its key. */
const decidedStatuses = [200, 404, 412];

/** The fields of a reply that tell a forwarding site and the audit log about the entries. */
export function aboutEntries(answers: readonly Answer<Reply>[]): Pick<Reply, 'changedKeys' | 'objects'> {
  const decided = answers.filter(({ reply, error }) => decidedStatuses.includes((reply ?? toFailure(error)).status));
  // Each entry has its own line in the audit log, so the batch needs none.
  return { changedKeys: decided.map(({ key }) => key), objects: [] };
}

/**
 * The index is sent from the memory that was reserved for the request's body. If it waited for memory of its own, it
 * could be refused, and the client would repeat all its writes.
 */
export async function indexReply(answers: readonly Answer<Reply>[]): Promise<Reply> {
  const index = new Index();
  await eachInSteps(systemClock, answers, (answer) => index.add(answer));
  const bytes = await index.encode();
  const write = async (send: BodySink['send']) => await send(bytes);
  const headers = { 'content-type': 'application/json', 'content-length': String(bytes.byteLength) };
  return {
    status: index.failed === 0 ? 200 : 422,
    headers,
    body: { kind: 'written', write },
    ...aboutEntries(answers),
  };
}
