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
