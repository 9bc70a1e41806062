/** Signs forms with the AWS SDK, and sends them with the form encoder of `fetch`. */
import type { S3 } from '@aws-sdk/client-s3';
import { createPresignedPost, type PresignedPost, type PresignedPostOptions } from '@aws-sdk/s3-presigned-post';
import { errorCode } from '../../../support/s3-api.ts';

export type Fields = Readonly<Record<string, string | undefined>>;

/** By default, the form stores the key `key` in the bucket `bucket`. */
export function signForm(client: S3, options: Partial<PresignedPostOptions> = {}): Promise<PresignedPost> {
  return createPresignedPost(client, { Bucket: 'bucket', Key: 'key', ...options });
}

export type Submission = {
  /** These fields replace those of the form, and undefined removes one. */
  readonly fields?: Fields;
  readonly file?: string | Uint8Array<ArrayBuffer>;
  readonly filename?: string;
  readonly after?: Fields;
  readonly headers?: Readonly<Record<string, string>>;
};

export async function submit(form: PresignedPost, submission: Submission = {}) {
  const { fields, file = 'content', filename = 'a.txt', after = {}, headers = {} } = submission;
  const body = new FormData();
  const add = (more: Fields) => {
    for (const [name, value] of Object.entries(more)) if (value !== undefined) body.append(name, value);
  };
  add({ ...form.fields, ...fields });
  body.append('file', new Blob([file]), filename);
  add(after);
  const response = await fetch(form.url, { method: 'POST', body, headers, redirect: 'manual' });
  const text = await response.text();
  return { text, headers: response.headers, outcome: `${response.status} ${errorCode({ text }) ?? ''}`.trim() };
}
