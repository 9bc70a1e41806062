/**
 * Runs batches that read. A download works in groups of entries:
 *
 * 1. The entries of a group run at once. Their replies have not read any content yet.
 * 2. Memory is reserved for the small contents, which are then read at once, each into its place in the archive.
 * 3. The members are sent in order. A large content is read only now, like that of a single request.
 */
import { mapBounded } from '../../../base/async/promises.ts';
import { eachInSteps, Steps } from '../../../base/async/steps.ts';
import { concatBytes, emptyBytes, utf8 } from '../../../base/bytes.ts';
import { systemClock } from '../../../base/clock.ts';
import { tarEnd, tarHeader, tarPadding, tarPieces } from '../../../base/streams/tar.ts';
import { type BatchEntry, errorsFolder, indexMemberName } from '../../../contracts/s3/batch.ts';
import type { ReadPlan } from '../../../store/object/read-plan.ts';
import type { BodySink } from '../http/transport.ts';
import type { BuffersBody, Call, Reply } from '../operation.ts';
import { closeUnread } from '../operations/objects.ts';
import type { BucketTarget } from '../request.ts';
import type { Answer, EntryRunner } from './contract.ts';
import { FrameWriter, framesHeader, maxSmallBytes, readAll } from './planned.ts';
import { findRedirection, Index, resultJson } from './results.ts';

const maxGroupEntries = 32;

type Runner = EntryRunner<Reply>;

export async function describeAll(entries: readonly BatchEntry[], runner: Runner): Promise<Reply> {
  const answers = await mapBounded(entries, maxGroupEntries, (entry) => runner.run(entry));
  const redirection = findRedirection(answers);
  if (redirection !== undefined) throw redirection;
  const index = new Index();
  await eachInSteps(systemClock, answers, (answer) => {
    index.add(answer);
    answer.end(0);
  });
  const body = { kind: 'bytes', bytes: await index.encode() } as const;
  return { status: 200, headers: { 'content-type': 'application/json' }, body };
}

/**
 * If another site must serve an entry of the first group, it gets the whole batch. A later entry of that kind fails
 * with status 503, and is the first one when the client asks for it again.
 */
export async function download(
  call: Call<BucketTarget>,
  entries: readonly BatchEntry[],
  runner: Runner,
): Promise<Reply> {
  // Nothing is sent while a group waits for its team's limit on requests.
  const size = Math.min(maxGroupEntries, Math.ceil(call.requester.limits?.requests ?? maxGroupEntries));
  const open = (at: number) => Promise.all(entries.slice(at, at + size).map((entry) => runner.run(entry)));
  const first = await open(0);
  const redirection = findRedirection(first);
  if (redirection !== undefined) {
    await Promise.all(first.map(close));
    throw redirection;
  }
  const write = async (send: BodySink['send']) => {
    const archive = new Archive(call, runner, send);
    await archive.sendGroup(first.splice(0));
    for (let at = size; at < entries.length; at += size) await archive.sendGroup(await open(at));
    await archive.end();
  };
  const headers = { 'content-type': 'application/x-tar', ...(runner.planOf && { [framesHeader]: 'true' }) };
  return { status: 200, headers, body: { kind: 'written', write } };
}

function contentOf({ reply }: Answer<Reply>): BuffersBody | undefined {
  return reply?.body.kind === 'buffers' ? reply.body : undefined;
}

async function close(answer: Answer<Reply>): Promise<void> {
  const content = contentOf(answer);
  if (content !== undefined) await closeUnread(content.reader);
}

/** A small member has the bytes [from, to) of its group's memory. For all others, this range is empty. */
type Member = {
  readonly answer: Answer<Reply>;
  readonly header: Uint8Array;
  readonly from: number;
  readonly to: number;
  /** Set if an edge reads the content. */
  readonly plan?: ReadPlan | undefined;
  isRead: boolean;
};

class Archive {
  readonly #call: Call<BucketTarget>;
  readonly #runner: Runner;
  readonly #send: BodySink['send'];
  readonly #frames: FrameWriter | undefined;
  readonly #index = new Index();
  readonly #steps = new Steps();

  constructor(call: Call<BucketTarget>, runner: Runner, send: BodySink['send']) {
    this.#call = call;
    this.#runner = runner;
    this.#frames = runner.planOf && new FrameWriter(send);
    this.#send = this.#frames?.send ?? send;
  }

  /** Ends all these answers, even if it rejects. */
  async sendGroup(answers: readonly Answer<Reply>[]): Promise<void> {
    const members = this.#arrange(answers);
    const bytes = members.at(-1)?.to ?? 0;
    let ended = 0;
    try {
      using _held = await this.#runner.holdReply(bytes + this.#index.length);
      if (this.#steps.isPauseDue()) await this.#steps.pause(this.#call);
      const memory = Buffer.allocUnsafe(bytes);
      await Promise.all(members.map((member) => readInto(memory, member)));
      while (ended < members.length) {
        const next = members.slice(ended);
        const irregular = next.findIndex(({ answer, from, to }) => from === to || answer.error !== undefined);
        const sent = irregular < 0 ? next : next.slice(0, Math.max(1, irregular));
        if (irregular === 0) await this.#sendAlone(sent[0] as Member);
        else await this.#send(memory.subarray(sent[0]?.from, sent.at(-1)?.to));
        ended += sent.length;
        for (const { answer, plan } of sent) {
          this.#index.add(answer);
          answer.end(plan === undefined ? (contentOf(answer)?.bytes ?? 0) : 0);
        }
      }
      await this.#frames?.flush();
    } finally {
      for (const { answer, isRead } of members.slice(ended)) {
        if (!isRead) await close(answer);
        answer.end();
      }
    }
  }

  async end(): Promise<void> {
    using _held = await this.#runner.holdReply(this.#index.length);
    const index = tarPieces({ name: indexMemberName, bytes: await this.#index.encode() }, this.#call.now());
    await this.#send(concatBytes(...index, tarEnd));
    await this.#frames?.flush();
  }

  #arrange(answers: readonly Answer<Reply>[]): Member[] {
    let to = 0;
    return answers.map((answer, at) => {
      const [from, size] = [to, contentOf(answer)?.bytes];
      if (size === undefined) return { answer, header: tarEnd, from, to, isRead: false };
      const modifiedAtMs = Date.parse(answer.reply?.headers['last-modified'] ?? '');
      // GNU tar would take this file for a folder, and unpack its content as further members, with any names.
      const isMisread = answer.key.endsWith('/') && size > 0;
      const name = isMisread ? `_objects/${this.#index.count + at}` : `${this.#call.target.bucket}/${answer.key}`;
      const header = tarHeader({ name, size, modifiedAtMs });
      const plan = answer.reply && this.#runner.planOf?.(answer.reply);
      if (plan === undefined && size <= maxSmallBytes) to += header.byteLength + size + tarPadding(size);
      return { answer, header, from, to, plan, isRead: false };
    });
  }

  /** Sends a large content, or the result of an entry that has none. */
  async #sendAlone(member: Member): Promise<void> {
    const { answer } = member;
    const content = contentOf(answer);
    if (content !== undefined && (await this.#stream(member, content))) return;
    const result = { name: `${errorsFolder}${this.#index.count}.json`, bytes: utf8(resultJson(answer)) };
    await this.#send(concatBytes(...tarPieces(result, this.#call.now())));
  }

  /** Resolves with false if the entry has failed before its header was sent. A later failure ends the archive. */
  async #stream(member: Member, content: BuffersBody): Promise<boolean> {
    const { header, plan } = member;
    let hasBegun = false;
    const send = async (bytes: Uint8Array) => {
      const isFirst = !hasBegun;
      hasBegun = true;
      if (isFirst) await this.#send(header);
      await this.#send(bytes);
    };
    member.isRead = true;
    try {
      // A plan, too, follows its header.
      await (plan === undefined ? readAll(content, send) : send(emptyBytes));
    } catch (error) {
      member.answer.fail(error);
      if (hasBegun) throw error;
      return false;
    }
    if (plan !== undefined) this.#frames?.addPlan(plan);
    await this.#send(tarEnd.subarray(0, tarPadding(content.bytes)));
    return true;
  }
}

/** Fills the member's part of the memory completely, or lets its answer fail. */
async function readInto(memory: Buffer, member: Member): Promise<void> {
  const { answer, header, from, to } = member;
  const content = contentOf(answer);
  if (content === undefined || from === to) return;
  let at = from;
  const send = (bytes: Uint8Array): undefined => {
    memory.set(bytes, at);
    at += bytes.byteLength;
  };
  send(header);
  member.isRead = true;
  try {
    const end = at + content.bytes;
    if (content.reader.readNow?.(memory.subarray(at, end)) !== true) await readAll(content, send);
    memory.fill(0, end, to);
  } catch (error) {
    answer.fail(error);
  }
}
