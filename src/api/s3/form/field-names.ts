/** The names of the fields of a form, in lower case. */

/** The fields that are about the form itself, and not about the object. */
export const formFields: ReadonlySet<string> = new Set([
  ...['key', 'bucket', 'file', 'success_action_redirect', 'redirect', 'success_action_status'],
  ...[
    'policy',
    'x-amz-algorithm',
    'x-amz-credential',
    'x-amz-date',
    'x-amz-signature',
    'x-amz-security-token',
    'awsaccesskeyid',
    'signature',
  ],
]);

export const renamedFields: ReadonlyMap<string, string> = new Map([
  ['acl', 'x-amz-acl'],
  ['tagging', 'x-amz-tagging'],
  ['x-amz-checksum-algorithm', 'x-amz-sdk-checksum-algorithm'],
]);

/** The headers that PutObject reads without declaring them. */
export const plainHeaders: ReadonlySet<string> = new Set([
  ...['cache-control', 'content-disposition', 'content-encoding', 'content-language', 'content-md5', 'content-type'],
  ...['expires', 'x-amz-expected-bucket-owner', 'x-amz-storage-class'],
]);

/** Whether S3 or Copyset gives the field a meaning, even one that is not supported. */
export function hasMeaning(name: string): boolean {
  const isKnown = formFields.has(name) || renamedFields.has(name) || plainHeaders.has(name);
  return isKnown || /^(?:x-amz-|x-copyset-|if-|content-range$)/.test(name);
}
