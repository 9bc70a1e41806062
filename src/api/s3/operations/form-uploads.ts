/** Uploads from browser forms. form/form.ts explains how they become PutObject requests. */
import { s3Error } from '../errors.ts';
import type { Form } from '../form/form.ts';
import { type AnyOperation, type Call, emptyReply, type Operation, type Reply, xmlReply } from '../operation.ts';
import type { BucketTarget, ObjectTarget } from '../request.ts';
import { putObject } from './objects.ts';

/** POST /bucket. Only a request without a form reaches this handler; for a form, see `formOperation`. */
const postObject = {
  name: 'PostObject',
  level: 'bucket',
  method: 'POST',
  action: 's3:PutObject',
  body: 'object',
  handle: () => Promise.reject(s3Error('PreconditionFailed', 'POST on a bucket must be multipart/form-data')),
} as const satisfies Operation<BucketTarget>;

/** Returns PutObject with the reply that the form asks for. */
export function formOperation({ fields }: Form): Operation<ObjectTarget> {
  const handle = async (call: Call<ObjectTarget>) => successReply(call, fields, await putObject.handle(call));
  return { ...putObject, name: postObject.name, method: postObject.method, handle };
}

/** As in S3, a redirect or a status that is not valid counts as absent. */
function successReply({ target, url }: Call<ObjectTarget>, fields: Form['fields'], { headers }: Reply): Reply {
  const { bucket, key } = target;
  const { etag = '' } = headers;
  const redirect = URL.parse(fields.get('success_action_redirect') ?? fields.get('redirect') ?? '');
  if (redirect !== null && /^https?:$/.test(redirect.protocol)) {
    const result = `bucket=${bucket}&key=${encodeURIComponent(key)}&etag=${encodeURIComponent(etag)}`;
    redirect.search += `${redirect.search === '' ? '' : '&'}${result}`;
    return emptyReply(303, { ...headers, location: redirect.href });
  }
  const location = `${url().replace(/\/$/, '')}/${encodeURIComponent(key)}`;
  const status = fields.get('success_action_status');
  if (status !== '201') return emptyReply(status === '200' ? 200 : 204, { ...headers, location });
  const document = { Location: location, Bucket: bucket, Key: key, ETag: etag };
  return { ...xmlReply('PostResponse', document, { ...headers, location }), status: 201 };
}

export const formUploadOperations: readonly AnyOperation[] = [postObject];
