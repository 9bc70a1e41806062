/** Checks what a member of a fleet says about itself, and turns it into the member's record. */
import { equalBytes } from '../../../base/bytes.ts';
import { address as addressType, printAddress } from '../../../base/config/value.ts';
import { CopysetError } from '../../../base/errors.ts';
import { isIpAddress, plainAddress } from '../../../base/net/ip-range.ts';
import { KiB } from '../../../base/units.ts';
import { type MemberRecord, memberCodec } from './member-records.ts';
import { reportEveryMs, silentMs } from './messages.ts';
import { edgeReportCodec } from './reports.ts';

export type MemberReport = Pick<MemberRecord, 'info' | 'report'>;

const maxNamedMembers = 8;
const maxFormerAddresses = 8;
const maxDigestLength = 64;
const maxReportBytes = 4 * KiB;

/** Names end up in terminals and in catalog keys. */
function isMemberName(name: string): boolean {
  return /^\w[\w.-]{0,252}$/.test(name);
}

/**
 * Returns the report in a bounded form that is safe to store and to print, or throws `request.invalid`. A member that
 * listens on all its interfaces gets the IP address from which the call has arrived.
 */
export function checkReport(
  { info, report }: MemberReport,
  arrival: { readonly address?: string | undefined; readonly atMs: number },
): MemberReport {
  const { name, listDigest, unreachable, sentWrongBytes, missedProbe } = info;
  if (!isMemberName(name))
    throw invalid('The name of a member has up to 253 letters, digits, dots, dashes and underscores. Set --machine');
  const { host: given = '', port = 0 } = addressType.read(info.address) ?? {};
  const host = plainAddress(['0.0.0.0', '::'].includes(given) ? (arrival.address ?? '') : given);
  if (!isIpAddress(host) || port === 0)
    throw invalid(`Member ${name} needs an IP address and a port at which others can call it. Set --member-address`);
  const dated = { ...report, unknownFields: [], atMs: Math.floor(arrival.atMs) };
  if (edgeReportCodec.encode(dated).byteLength > maxReportBytes)
    throw invalid(`The report of member ${name} has more than ${maxReportBytes} bytes`);
  const firstOf = (names: readonly string[]) => names.slice(0, maxNamedMembers).filter(isMemberName);
  return {
    info: {
      name,
      address: printAddress({ host, port }),
      listDigest: listDigest?.slice(0, maxDigestLength),
      unreachable: firstOf(unreachable),
      sentWrongBytes: firstOf(sentWrongBytes),
      missedProbe: missedProbe && firstOf(missedProbe),
    },
    report: dated,
  };
}

function invalid(message: string): CopysetError {
  return new CopysetError('request.invalid', message);
}

/**
 * Returns the record after a report, or undefined if the report is ignored. A new address counts at once, because a pod
 * gets one with every start. Machines that share a name replace each other only every ten seconds, because each change
 * sends the list to all members.
 */
export function nextRecord(known: MemberRecord | undefined, { info, report }: MemberReport): MemberRecord | undefined {
  const record = { info, report, isSilent: false, formerAddresses: [] };
  if (known === undefined) return record;
  const sinceMoveMs = Math.abs(report.atMs - (known.movedAtMs ?? 0));
  const former = sinceMoveMs < silentMs ? known.formerAddresses : [];
  if (info.address === known.info.address) return { ...record, formerAddresses: former, movedAtMs: known.movedAtMs };
  if (duplicatesOf(known).length > 0 && sinceMoveMs < reportEveryMs) return undefined;
  const formerAddresses = [...new Set([known.info.address, ...former])].slice(0, maxFormerAddresses);
  return { ...record, formerAddresses, movedAtMs: report.atMs };
}

/**
 * Returns the addresses of the other machines that use the member's name. They show in that the name returns to an
 * address that it has just left, or never stops moving.
 */
export function duplicatesOf({ info: { address }, formerAddresses }: MemberRecord): string[] {
  const isShared = formerAddresses.includes(address) || formerAddresses.length === maxFormerAddresses;
  return isShared ? formerAddresses.filter((each) => each !== address) : [];
}

/** Whether the records differ in more than the numbers that change all the time. */
export function hasNews(before: MemberRecord, after: MemberRecord): boolean {
  const steadyPart = ({ report, ...record }: MemberRecord) => {
    const counters = { atMs: 0, usedBytes: 0, savedBytes: 0, fromSiteBytes: 0, fromMembersBytes: 0, fromDiskBytes: 0 };
    const viewAgeMs = report.viewAgeMs === undefined ? undefined : 0;
    return memberCodec.encode({ ...record, report: { ...report, ...counters, viewAgeMs } });
  };
  return !equalBytes(steadyPart(before), steadyPart(after));
}
