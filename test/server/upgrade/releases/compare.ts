/** Compares what a release has answered with what this program answers. Every value must be equal, or be named here. */
import { isBefore, type releases } from './releases.ts';
import { titleOf, type View } from './view.ts';

/** `was` or `is` is undefined if that answer lacks the value. */
type Difference = {
  readonly title: string;
  readonly path: string;
  readonly was: string | undefined;
  readonly is: string | undefined;
};

type Deliberate = {
  /** The first release that answers as this program does. */
  readonly since: (typeof releases)[number];
  readonly reason: string;
  /** Match the lines of the differences, as `describe` returns them. */
  readonly lines: readonly RegExp[];
};

/** These values are times of the present, so they differ even without an upgrade. */
const clocks = [
  /^copyset target ls: line\.0\.(watermarkMs|handledMs) was \d+, is \d+$/,
  /: header\.x-copyset-view-age was \d+, is \d+$/,
];

const deliberate: readonly Deliberate[] = [
  {
    since: '28558e9f',
    reason: 'Every answer forbids browsers to guess its type.',
    lines: [/: header\.x-content-type-options was absent, is nosniff$/],
  },
  {
    since: '33f4c31c',
    reason: 'ListBuckets names the region, as S3 does.',
    lines: [/^GET \/ as root: \S+\.BucketRegion was absent, is us-east-1$/],
  },
  {
    since: '6abb0f50',
    reason: 'A range with the last bytes of an empty object is satisfiable (RFC 9110, 14.1.2).',
    lines: [/^GET \/plain\/empty\S+ \(range\) as root: status was 416, is 200$/],
  },
  {
    since: '33f4c31c',
    reason: 'Everybody learns that a bucket does not exist, as in S3. The first release has no bucket `shared`.',
    lines: [/^GET \/shared\S* as stranger: status was 403, is 404$/],
  },
  {
    since: '28558e9f',
    reason: 'Only those who may read the tags get their number, as in S3.',
    lines: [/^GET \/plain\/small as (reader|child): header\.x-amz-tagging-count was 2, is absent$/],
  },
  {
    since: '28558e9f',
    reason: 'The list of buckets has more columns.',
    lines: [
      /^copyset bucket ls: line\.\d+\.(objects|usedBytes) was absent, is \d+$/,
      /^copyset bucket ls: line\.\d+\.md5Etags was absent, is true$/,
      /^copyset bucket ls: line\.\d+\.(placement was absent, is any|sizeIs was absent, is exact)$/,
    ],
  },
  {
    since: '28558e9f',
    reason: 'A policy that repeats a key is rewritten with the last value, which was the one in force.',
    lines: [/^copyset key ls: \S+ was (\S+)"Resource":"arn:aws:s3:::plain\/small",("Resource":\S+), is \1\2$/],
  },
  {
    since: '7c9bcd333',
    reason: 'A checkpoint rule names runs, and no longer guesses which checkpoints are complete.',
    lines: [
      /^copyset checkpoint rule \S+ line\.0\.(?:url|pattern) was (\S+)step-\{step\}\/, is \1$/,
      /^copyset checkpoint rule \S+ line\.0\.lastFile was \.metadata, is absent$/,
    ],
  },
  {
    since: '7c9bcd333',
    reason: 'After a migration, a target has no watermark until it has been compared once.',
    lines: [
      /^copyset target ls: line\.0\.(watermarkMs|handledMs) was \d+, is absent$/,
      /^copyset target ls: line\.0\.state was in-sync, is (scanning|catching-up)$/,
    ],
  },
  {
    since: '7c9bcd333',
    reason: 'After a migration, a replica counts only once it has been compared. upgrade.ts waits for that.',
    lines: [
      /: header\.(x-amz-replication-status was COMPLETED, is PENDING|x-copyset-durable-in was east,west, is east)$/,
    ],
  },
];

function describe({ title, path, was = 'absent', is = 'absent' }: Difference): string {
  return `${title}: ${path} was ${was}, is ${is}`;
}

/** Returns one line for each difference that is not deliberate. */
export function differencesOf(release: string, before: View, after: View): string[] {
  const expected = [
    ...clocks,
    ...deliberate.filter(({ since }) => isBefore(release, since)).flatMap(({ lines }) => lines),
  ];
  return before
    .flatMap(({ question, answer }, at) => {
      const now = after[at]?.answer ?? {};
      // The other values of a failed request would only hide its status.
      const paths = answer.status === now.status ? Object.keys({ ...answer, ...now }) : ['status'];
      return paths
        .filter((path) => answer[path] !== now[path])
        .map((path) => describe({ title: titleOf(question), path, was: answer[path], is: now[path] }));
    })
    .filter((difference) => !expected.some((line) => line.test(difference)));
}
