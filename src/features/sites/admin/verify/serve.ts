/** Answers the calls of messages.ts. Any node of the site can do so. */
import { equalBytes } from '../../../../base/bytes.ts';
import { MiB } from '../../../../base/units.ts';
import { versionCodec } from '../../../../store/catalog/records/version.ts';
import { type ReplicatedBucket, requireHome } from '../../../../store/catalog/replicated.ts';
import type { BlockDependencies } from '../../blocks/intakes.ts';
import type { PeerMethod, Question } from '../../peers.ts';
import type { BucketRequest } from '../../protocol/messages.ts';
import { findAgreed } from '../../roles/agree.ts';
import { answeringLong, type ProgressOptions } from '../../roles/long-calls.ts';
import { findUnchanged } from '../../roles/store-roles.ts';
import { compareRecords } from './differences.ts';
import { LocalCopy } from './local-copy.ts';
import {
  compareRanges,
  type DigestedRange,
  inspectVersions,
  listRange,
  reportVerification,
  resendVersion,
  restoreVersion,
  runVerification,
  type VersionCopy,
} from './messages.ts';
import { logAgain, restoreBlocks } from './repair.ts';
import { storeResult } from './results.ts';
import { runBeside, verifyOwnCopy } from './verify.ts';

type Call = ProgressOptions & { readonly bucket: ReplicatedBucket; readonly site: string; readonly local: LocalCopy };

const versionsPerList = 1_000;
const bytesPerAnswer = MiB;

export function serveVerification(deps: BlockDependencies): PeerMethod[] {
  const { kv, clock } = deps.context;
  const serving = <Q extends BucketRequest, A>(
    question: Question<Q, A>,
    answer: (request: NoInfer<Q>, call: Call) => Promise<NoInfer<A>>,
  ) =>
    answeringLong(clock, question, async (request, peer, options) => {
      const { signal } = options;
      const bucket = await findAgreed(deps, request, peer, { signal });
      // A home that is still taking over may lack changes that its replicas have.
      if (question.name !== runVerification.name) requireHome(bucket);
      const local = new LocalCopy(deps, bucket.id, { signal });
      const result = await answer(request, { ...options, bucket, site: peer.name, local });
      await findUnchanged(kv, bucket, { signal });
      return result;
    });
  return [
    serving(runVerification, ({ repair }, { bucket, signal, onProgress }) =>
      verifyOwnCopy(deps, bucket, { repair, signal, onProgress }),
    ),
    serving(reportVerification, async (outcome, { bucket, site, signal }) => {
      await storeResult(deps, bucket, { ...outcome, replica: site }, { signal });
      return {};
    }),
    serving(compareRanges, async ({ ranges }, { local }) => {
      const areEqual: boolean[] = [];
      for (const range of ranges) areEqual.push(await hasSame(local, range));
      return { areEqual };
    }),
    serving(listRange, async (bounds, { local }) => {
      const copies: VersionCopy[] = [];
      for await (const page of local.pages(bounds, versionsPerList)) {
        copies.push(...page);
        const fitting = firstThatFit(copies);
        if (fitting.length < copies.length) return { copies: fitting, isLast: false };
      }
      return { copies, isLast: copies.length < versionsPerList };
    }),
    serving(inspectVersions, async ({ versions }, { local }) => ({
      copies: firstThatFit(await local.inspectAll(versions)),
    })),
    serving(resendVersion, async ({ version, onlyChecks }, { bucket, local, signal }) => {
      const { record } = await local.inspect(version);
      const isReadable = record === undefined || (await local.isReadable(record));
      if (isReadable && !onlyChecks) await logAgain(kv, bucket, version, { signal });
      return { isReadable };
    }),
    serving(restoreVersion, async ({ version }, { bucket, site, local, signal }) => {
      const { record } = await local.inspect(version);
      if (record !== undefined && !compareRecords(version, record).includes('content'))
        await restoreBlocks(await runBeside({ deps, bucket, site }, { signal }), record, version);
      return {};
    }),
  ];
}

/**
 * Whether this site has the same versions in the range. It reads at most one version more than the caller has there.
 */
async function hasSame(local: LocalCopy, range: DigestedRange): Promise<boolean> {
  if (range.digest === undefined) return false;
  const [own] = await Array.fromAsync(local.ranges(range, Number.POSITIVE_INFINITY, range.versions + 1));
  return own?.digest !== undefined && equalBytes(own.digest, range.digest);
}

function firstThatFit(copies: readonly VersionCopy[]): readonly VersionCopy[] {
  let bytes = 0;
  const last = copies.findIndex(({ record }) => {
    bytes += record === undefined ? 0 : versionCodec.encode(record).byteLength;
    return bytes >= bytesPerAnswer;
  });
  return last < 0 ? copies : copies.slice(0, last + 1);
}
