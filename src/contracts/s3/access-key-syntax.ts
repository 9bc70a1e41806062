/** What an access key may look like. The rules are wide, so that keys from MinIO and Amazon can be kept. */

export const accessKeyIdRules =
  '3 to 128 bytes without commas, control characters and spaces at the ends; ' +
  'the store reserves "anonymous", "role:…", and "EDGE" with 16 hex digits';

export const secretKeyRules = '8 to 128 bytes without control characters and spaces at the ends';

/** Whether a request can name this id. A comma would end the credential in an Authorization header. */
export function isWellFormedKeyId(id: string): boolean {
  return isOneLine(id, 3) && !id.includes(',');
}

/** Whether a key may have this id. The reserved ids stand for unsigned requests, roles and edges. */
export function isAccessKeyId(id: string): boolean {
  return isWellFormedKeyId(id) && !/^(anonymous$|role:|EDGE[0-9A-F]{16}$)/.test(id);
}

export function isSecretKey(secret: string): boolean {
  return isOneLine(secret, 8);
}

/** MinIO counts bytes, not characters. */
function isOneLine(text: string, minBytes: number): boolean {
  const bytes = Buffer.byteLength(text);
  return bytes >= minBytes && bytes <= 128 && text === text.trim() && !/[\p{Cc}\p{Cs}\p{Zl}\p{Zp}]/u.test(text);
}

/** The defaults of S3 servers, the examples in their guides, and the most common passwords, with any final digits. */
const wellKnownSecret =
  /^(minio)?(admin|root|user|test|access|secret|supersecret|verysecret|changeme)?(key|pass|password|passwd)?\d*$/;
const amazonExample = 'wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY';

/** Whether the text is a variable of a shell, of Kubernetes or of a template, which nothing has expanded. */
export function isPlaceholder(secret: string): boolean {
  return /^(?:\$\{.*\}|\$\(.*\)|\$[A-Z_][A-Z\d_]*|\{\{.*\}\}|%[A-Z_]+%)$/.test(secret);
}

/** Whether attackers would try this secret first. */
export function isWellKnown(accessKeyId: string, secret: string): boolean {
  const plain = secret.toLowerCase().replaceAll(/[-_!@ ]/g, '');
  // The id is no secret, because every signed URL shows it. A long number may well be random.
  if (secret === accessKeyId || secret === amazonExample || isPlaceholder(secret)) return true;
  return wellKnownSecret.test(plain) && !/\d{11}/.test(plain);
}
