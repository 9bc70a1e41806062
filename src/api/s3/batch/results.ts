/** Writes the results of entries and the index of a batch as JSON. contracts/s3/batch.ts has their types. */
import { encodeInSteps } from '../../../base/async/steps.ts';
import { isCopysetError } from '../../../base/errors.ts';
import { toFailure } from '../errors.ts';
import type { Reply } from '../operation.ts';
import type { Answer } from './contract.ts';

/** A message may quote a header of any length, which a compressed archive can repeat for each entry at no cost. */
const maxMessageLength = 1536;

export function resultJson({ key, reply, error }: Answer<Reply>): string {
  if (reply === undefined) {
    const { status, code, message } = toFailure(error);
    return JSON.stringify({ key, status, code, message: message.slice(0, maxMessageLength) });
  }
  const { status, headers, body, entryHeaders } = reply;
  // The type of a document that is left out would be mistaken for that of the object.
  const own = JSON.stringify(entryHeaders ? { ...entryHeaders, ...headers, 'content-type': undefined } : headers);
  // Each character of a header stands for one byte.
  const text = /[\x80-\xff]/.test(own) ? Buffer.from(own, 'latin1').toString() : own;
  const all = body.kind === 'buffers' ? `{"content-length":"${body.bytes}",${text.slice(1)}` : text;
  return `{"key":${JSON.stringify(key)},"status":${status},"headers":${all}}`;
}

export class Index {
  failed = 0;
  /** The number of characters so far. */
  length = 0;
  readonly #results: string[] = [];

  get count(): number {
    return this.#results.length;
  }

  /** Adds the result of the next entry. */
  add(answer: Answer<Reply>): void {
    const result = resultJson(answer);
    this.#results.push(this.count === 0 ? result : `,${result}`);
    this.length += result.length;
    if (answer.error !== undefined) this.failed += 1;
  }

  encode(): Promise<Uint8Array> {
    return encodeInSteps([`{"count":${this.count},"failed":${this.failed},"objects":[`, ...this.#results, ']}']);
  }
}

/** Returns the error with which this site has passed on an entry, if there is one. */
export function findRedirection(answers: readonly Answer<Reply>[]): Error | undefined {
  return answers.find(({ error }) => isCopysetError(error, 'site.not_home'))?.error;
}
