/** Serves an upload from an HTML form. Its key and signature are in the body, so its fields are read first. */

import { isWellFormedKeyId } from '../../../../contracts/s3/access-key-syntax.ts';
import { readForm } from '../../form/form.ts';
import type { Reply } from '../../operation.ts';
import { idInCredential } from '../../signature/parse-signature.ts';
import type { RunningRequest } from '../running-request.ts';
import { serveS3Request } from './s3.ts';

export async function serveForm(request: RunningRequest, bucket: string): Promise<Reply> {
  const { head, admission, outcome } = request;
  const form = await readForm(head, bucket, admission.readBody());
  request.form = form;
  // The audit log gets these even if the form is refused.
  outcome.target = form.target;
  outcome.action = 's3:PutObject';
  const unverified = form.fields.get('awsaccesskeyid') ?? idInCredential(form.fields.get('x-amz-credential') ?? '');
  if (isWellFormedKeyId(unverified)) outcome.accessKeyId = unverified;
  return await serveS3Request(request);
}
