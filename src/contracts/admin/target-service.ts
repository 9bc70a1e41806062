/** The part of the admin API about foreign targets. The guarantees of contract.ts apply. */

import type { CallOptions } from '../../base/async/abort.ts';
import { sh, withFlags } from '../../base/shell.ts';
import { counted } from '../../base/text/counted.ts';
import { type Issue, issue, type Offer } from './issues.ts';

/** A `paused` target waits for something in this store, such as the scan of a replica. */
export type TargetState = 'in-sync' | 'catching-up' | 'scanning' | 'unreachable' | 'full' | 'read-only' | 'paused';

/** A place outside the store to which a bucket is copied continuously. All nodes report the same. */
export type TargetStatus = {
  readonly name: string;
  readonly bucket: string;
  readonly prefix: string;
  /** The directory or URL, without the options for access. */
  readonly url: string;
  readonly deletes: boolean;
  readonly overwrites: boolean;
  /** Whether the operator has accepted that the copies of encrypted objects are plain text. */
  readonly plainText?: boolean | undefined;
  readonly limitBytesPerSecond?: number | undefined;
  readonly state: TargetState;
  /** Why nothing is being copied, and what to do. */
  readonly problem?: string | undefined;
  /** Set if `problem` advises removing the target. */
  readonly remedy?: 'remove' | undefined;
  /** Everything that was written before this time is at the target. Undefined if no such time is known. */
  readonly watermarkMs?: number | undefined;
  /** Like the watermark, except for the objects that `uncopiedObjects` counts. */
  readonly handledMs?: number | undefined;
  /** The objects that wait to be copied or deleted, and their size. During a scan or a long outage, there are more. */
  readonly pendingObjects: number;
  readonly pendingBytes: number;
  /** The objects that cannot be copied or deleted for a reason of their own. They are tried again now and then. */
  readonly uncopiedObjects: number;
};

export type UncopiedObject = { readonly bucket: string; readonly key: string; readonly problem: string };

export type NewTarget = {
  readonly name: string;
  readonly bucket: string;
  /** Only the objects whose keys begin with this text are copied. They keep their whole keys. */
  readonly prefix?: string | undefined;
  /** A directory that all nodes share, or a URL of the same form as a volume's in S3 or HDFS. */
  readonly url: string;
  /** Whether deleting an object also deletes the copy that Copyset has written. */
  readonly deletes?: boolean | undefined;
  /** Whether an object replaces one that another program has written to the target. */
  readonly overwrites?: boolean | undefined;
  /**
   * Whether encrypted objects may be copied as plain text. If it is false, only an S3 service that encrypts gets them.
   * It is missing for the target of an earlier release, which decrypts them although nobody has chosen that.
   */
  readonly plainText?: boolean | undefined;
  readonly bytesPerSecond?: number | undefined;
};

type Named = { readonly name: string };

export type TargetService = {
  /**
   * Checks that the place can be written, and starts to copy. If the name is taken by a target with the same source and
   * place, that target gets the new settings and is scanned. Otherwise such a call rejects with `already_exists`.
   */
  addTarget(input: NewTarget, options?: CallOptions): Promise<TargetStatus>;
  listTargets(input: Readonly<Record<never, never>>, options?: CallOptions): Promise<readonly TargetStatus[]>;
  listUncopied(input: Named, options?: CallOptions): AsyncIterable<UncopiedObject>;
  /** Without `bytesPerSecond`, the limit is removed. */
  limitTarget(input: Named & Pick<NewTarget, 'bytesPerSecond'>, options?: CallOptions): Promise<TargetStatus>;
  /** Begins to compare every object with the target, and to copy what is missing there. */
  scanTarget(input: Named, options?: CallOptions): Promise<TargetStatus>;
  /** Stops copying, and resolves with the last status. The objects at the target stay. */
  removeTarget(input: Named, options?: CallOptions): Promise<TargetStatus>;
};

/** Returns how far the target is behind, apart from its uncopied objects. */
export function targetLagMs({ handledMs }: TargetStatus, nowMs: number): number | undefined {
  return handledMs === undefined ? undefined : Math.max(0, nowMs - handledMs);
}

/** A target that is further behind is a problem. Links have the same limit. */
const maxLagMs = 15 * 60_000;

/** `decrypts` says that the target stores plain text from an encrypted bucket, and that nobody has accepted this. */
type TargetFacts = { readonly nowMs: number; readonly needsOverwrite: boolean; readonly decrypts: boolean };

export function targetIssues(target: TargetStatus, { nowMs, needsOverwrite, decrypts }: TargetFacts): Issue[] {
  const { name, problem, uncopiedObjects } = target;
  const behind = (_: Offer, show: Offer) =>
    `Target ${name} is more than ${maxLagMs / 60_000} minutes behind. ` +
    (target.state === 'in-sync'
      ? "It has nothing to copy, but this site may lack writes of the bucket's home, standby or other writers. " +
        `${show('copyset status --details')} shows the links to them.`
      : 'If it does not catch up, check the network and the bandwidth limit, ' +
        `which ${show('copyset target ls')} shows.`);
  // `target add` accepts whatever is at the path, even the empty mount point of a disk that is missing.
  const mayOverwrite = needsOverwrite && problem === undefined;
  const uncopied = (offer: Offer, show: Offer) =>
    `${counted(uncopiedObjects, 'object')} cannot be copied to target ${name}` +
    `${target.deletes ? ' or deleted there' : ''}. ` +
    `${show(sh`copyset target ls ${name}`)} lists the reasons.${mayOverwrite ? adviseOverwrite(target, offer) : ''}`;
  const isBehind = (targetLagMs(target, nowMs) ?? 0) > maxLagMs;
  const about = { target: name, buckets: [target.bucket] };
  const commands = target.remedy === 'remove' ? [{ line: sh`copyset target rm ${name}` }] : [];
  return [
    ...(problem === undefined ? [] : [{ ...issue('target.stopped', about, problem), commands }]),
    ...(problem === undefined && isBehind ? [issue('replication.behind', about, behind)] : []),
    ...(uncopiedObjects > 0 ? [issue('target.uncopied', about, uncopied)] : []),
    ...(decrypts ? [issue('target.plain_text', about, (offer) => advisePlainText(target, offer))] : []),
  ];
}

/** `target add` resets the options that it is not given, so the command repeats them. It also starts a scan. */
function commandToAdd(target: TargetStatus): string {
  const { name, bucket, prefix, url, deletes, overwrites, plainText, limitBytesPerSecond: rate } = target;
  // The status of any other target than a directory lacks the options for access.
  return withFlags(
    sh`copyset target add ${name} s3://${bucket}/${prefix} ${url.startsWith('/') ? url : 'URL'}`,
    deletes && '--delete',
    rate !== undefined && sh`--bandwidth ${rate}B`,
    plainText === true && '--plain-text',
    overwrites && '--overwrite',
  );
}

function explainUrl({ url }: TargetStatus): string {
  return url.startsWith('/') ? '' : ' For URL, give the place and its options for access as when you added the target.';
}

function advisePlainText(target: TargetStatus, offer: Offer): string {
  const problem = `Target ${target.name} decrypts the objects of the encrypted bucket ${target.bucket}.`;
  if (target.url.startsWith('s3://'))
    return `${problem} After ${offer(commandToAdd(target))}, it encrypts all later copies.${explainUrl(target)}`;
  // `target add` accepts whatever is at the path, even the empty mount point of a disk that is missing.
  if (target.problem !== undefined) return problem;
  const accept = offer(commandToAdd({ ...target, plainText: true }));
  return `${problem} If its disks are safe, accept that with ${accept}; otherwise remove it.${explainUrl(target)}`;
}

function adviseOverwrite(target: TargetStatus, offer: Offer): string {
  const line = commandToAdd({ ...target, overwrites: true });
  return (
    ' Unknown objects at the target are in the way: copies from before it was moved or added again, or the work of ' +
    `another program. ${offer(line)} replaces them, and from then on everything there that has the name of an ` +
    `object to be copied, whoever wrote it.${explainUrl(target)}`
  );
}
