/** The headers and values of object lock. Source: "Locking objects with Object Lock", Amazon S3 User Guide. */

import { parseIsoTime } from '../../../base/text/iso-time.ts';
import { dayMs } from '../../../base/units.ts';
import type { ConditionValues } from '../../../contracts/policy/action.ts';
import {
  type Retention,
  type RetentionMode,
  retentionModes,
  type VersionLock,
} from '../../../contracts/s3/object-lock.ts';
import { type S3Code, s3Error } from '../errors.ts';
import type { Call, Permission } from '../operation.ts';
import type { HeaderFields } from '../request.ts';
import { checksumKindOf } from './checksums.ts';
import { isoTime } from './values.ts';

const modeHeader = 'x-amz-object-lock-mode';
const dateHeader = 'x-amz-object-lock-retain-until-date';
const holdHeader = 'x-amz-object-lock-legal-hold';
export const bypassHeader = 'x-amz-bypass-governance-retention';

/** The header names that an operation must declare if it calls `headerLock`. */
export const lockHeaderNames = [modeHeader, dateHeader, holdHeader] as const;

/** Returns the lock that a request asks for. The legal hold `OFF` asks for nothing, so any bucket accepts it. */
export function headerLock(headers: HeaderFields): VersionLock | undefined {
  if (!headers.hasAny(lockHeaderNames)) return undefined;
  const retention = parseRetention(headers.get(modeHeader), headers.get(dateHeader), 'InvalidArgument');
  const hasLegalHold = parseHold(headers.get(holdHeader)?.toUpperCase() ?? 'OFF', 'InvalidArgument') || undefined;
  return retention === undefined && hasLegalHold === undefined ? undefined : { retention, hasLegalHold };
}

/** Returns undefined if both values are missing. `code` is the error for values that are not valid. */
export function parseRetention(
  mode: string | undefined,
  date: string | undefined,
  code: S3Code,
): Retention | undefined {
  if (mode === undefined && date === undefined) return undefined;
  if (mode === undefined || date === undefined)
    throw s3Error(code, 'A retention needs both a mode and a retain-until date');
  const until = parseIsoTime(date);
  if (until?.endsWith !== 'zone')
    throw s3Error(code, 'The retain-until date must be in ISO 8601 format, such as 2030-01-31T00:00:00Z');
  return { mode: parseMode(mode, code), untilMs: until.atMs };
}

export function parseMode(text: string | undefined, code: S3Code): RetentionMode {
  const mode = retentionModes.find((each) => each === text);
  if (mode === undefined) throw s3Error(code, `The retention mode must be ${retentionModes.join(' or ')}`);
  return mode;
}

export function parseHold(text: string | undefined, code: S3Code): boolean {
  if (text !== 'ON' && text !== 'OFF') throw s3Error(code, 'The status of a legal hold must be ON or OFF');
  return text === 'ON';
}

export function holdText(hasLegalHold: boolean): string {
  return hasLegalHold ? 'ON' : 'OFF';
}

/** The policy condition values of a lock that a request sets at the time `nowMs`. A day that has begun counts. */
export function lockValues(lock: VersionLock | undefined, nowMs: number): ConditionValues {
  if (lock === undefined) return {};
  const { retention, hasLegalHold } = lock;
  return {
    's3:object-lock-legal-hold': hasLegalHold === undefined ? undefined : holdText(hasLegalHold),
    's3:object-lock-mode': retention?.mode,
    's3:object-lock-retain-until-date': retention && isoTime(retention.untilMs),
    's3:object-lock-remaining-retention-days': retention && String(Math.ceil((retention.untilMs - nowMs) / dayMs)),
  };
}

/** Returns the additional permissions that a request needs if it stores an object with a lock. */
export function lockPermissions(headers: HeaderFields): readonly Permission[] {
  const lock = headerLock(headers);
  return [
    ...(lock?.retention === undefined ? [] : [{ action: 's3:PutObjectRetention' } as const]),
    ...(lock?.hasLegalHold === undefined ? [] : [{ action: 's3:PutObjectLegalHold' } as const]),
  ];
}

/** As in S3, a locked object must arrive with a checksum, because a damaged upload could not be deleted. */
export function requireChecksum(headers: HeaderFields): void {
  const isChecksum = (name: string) => ['content-md5', 'x-amz-trailer'].includes(name) || checksumKindOf(name);
  if (headers.names.some(isChecksum)) return;
  throw s3Error('InvalidRequest', 'A PUT with object lock headers needs Content-MD5 or an x-amz-checksum- header');
}

/**
 * Whether the request bypasses governance retention. Some clients send the header with every delete, so a missing
 * permission is an error only if the version turns out to have such a retention.
 */
export function bypasses({ headers, may }: Pick<Call, 'headers' | 'may'>, scope: Omit<Permission, 'action'> = {}) {
  return (
    headers.get(bypassHeader)?.toLowerCase() === 'true' && may({ ...scope, action: 's3:BypassGovernanceRetention' })
  );
}

/** The response headers of GET and HEAD. Each needs the permission to read its part of the lock. */
export function lockHeaders({ retention, hasLegalHold }: VersionLock, may: Call['may']): Record<string, string> {
  const showsRetention = retention !== undefined && may({ action: 's3:GetObjectRetention' });
  const showsHold = hasLegalHold !== undefined && may({ action: 's3:GetObjectLegalHold' });
  return {
    ...(showsRetention && { [modeHeader]: retention.mode, [dateHeader]: isoTime(retention.untilMs) }),
    ...(showsHold && { [holdHeader]: holdText(hasLegalHold) }),
  };
}
