/**
 * A configuration file that Copyset has written begins with a checksum. Without one, a file that was cut off would
 * silently lose options such as `tls`. The checksum does not cover the lines that an operator appends.
 */
import { utf8 } from '../bytes.ts';
import { CopysetError } from '../errors.ts';
import { crc32c } from '../hash/hash.ts';

export function withChecksumLine(text: string): string {
  const advice = 'You can append options. Delete this line before you change anything else.';
  return `# Checksum ${text.length}-${crc32c(utf8(text))}. ${advice}\n${text}`;
}

/** Returns the text without its checksum, if it has one. Throws `request.invalid` if the text is damaged. */
export function verifyChecksumLine(text: string, path: string): string {
  const [line = '', length, expected] = /^# Checksum (\d+)-(\d+).*\n?/.exec(text) ?? [];
  const rest = text.slice(line.length);
  if (text.includes('\0')) throw new CopysetError('request.invalid', `${path} is damaged. Restore it from a copy`);
  if (line === '' || crc32c(utf8(rest.slice(0, Number(length)))) === Number(expected)) return rest;
  const advice = 'Restore it from a copy, or check that its options are right and complete, and delete its first line';
  throw new CopysetError('request.invalid', `${path} was edited or is damaged. ${advice}`);
}
