/** The options of the commands for checkpoints, hubs, scheduling and benchmarks. */
import { option, optional, withVariable } from '../../../base/config/option.ts';
import {
  address,
  anyText,
  bytes,
  duration,
  integer,
  list,
  oneOf,
  path,
  switchValue,
  type ValueType,
} from '../../../base/config/value.ts';
import { dayMs, GiB, KiB, MiB } from '../../../base/units.ts';
import { defaultGraceMs } from '../../../contracts/checkpoints/contract.ts';
import { inTopic } from '../../../contracts/options/topics.ts';

const namespaces = list(anyText('NAMESPACE'));

/** Each use of the flag is one item, even if it has commas. An empty one is refused as an unset variable. */
function repeated(form: string): ValueType<readonly string[]> {
  const read = (text: string) => {
    const items = text.split('\n').map((line) => /^\d+ (.+)$/s.exec(line)?.[1]);
    return items.every((item) => item !== undefined) ? items : undefined;
  };
  return { form, read, print: (items) => items.join(' '), repeats: true, isOrdered: true };
}

export const machineLearningOptions = inTopic('Machine learning', {
  step: optional(integer(0, 10 ** 15 - 1), 'the training step that the checkpoint has saved'),
  trainingData: {
    ...optional(repeated('URL'), 'the training data: a read-only fork, or hf://…@TAG; repeat it for more'),
    flag: 'data',
  },
  note: optional(repeated('NAME=TEXT'), 'a note such as `loss=1.93`, or `NAME=` to remove one; repeat it for more'),
  rollback: option(switchValue, false, 'turn the run back to this step, and give up the higher ones'),
  each: optional(anyText('NAME'), "commit the run's checkpoints that have such names, as in `step-{step}/`"),
  lastFile: optional(anyText('NAME'), 'the file that a save writes after all others, such as `.metadata`'),
  copied: option(switchValue, false, 'after a copy that has changed ETags, renew the commits whose checksums match'),
  allowSmaller: option(switchValue, false, 'accept a checkpoint with less than 99 % of the bytes of the previous one'),
  keep: optional(integer(2, 1000), 'number of intact checkpoints that each run keeps; by default all'),
  every: optional(integer(1, 10 ** 15), 'also keep the checkpoints whose step is a multiple of this number'),
  ruleSites: {
    ...optional(integer(1, 8), 'number of sites that must have the newer checkpoints; by default 2 if replicated'),
    flag: 'sites',
  },
  graceMs: option(duration(0, 30 * dayMs), defaultGraceMs, 'how long a superseded checkpoint stays for its readers'),
  ruleCold: {
    ...option(switchValue, false, "send the checkpoints that stay, except the newest, to the bucket's cold placement"),
    flag: 'cold',
  },
  off: option(switchValue, false, 'remove the rule; other rules still apply'),
  keepOff: { ...option(switchValue, false, 'remove the mark of the checkpoint'), flag: 'off' },
  expiresMs: optional(
    duration(1_000, 3650 * dayMs),
    'the token expires after this time; by default it ends only with its key',
  ),
  repositoryBucket: { ...option(anyText('BUCKET'), 'hub', 'the bucket that holds the repositories'), flag: 'bucket' },
  publishedBucket: {
    ...optional(anyText('BUCKET'), 'the bucket of an hf:// target; by default that in HF_ENDPOINT, or else `hub`'),
    flag: 'bucket',
  },
  public: option(switchValue, false, 'create the repository of an hf:// target as a public one'),
  message: optional(anyText('TEXT'), 'the title of the commit to an hf:// target; by default it names the source'),
  allowOtherEncryption: option(
    switchValue,
    false,
    "publish encrypted objects although the hub's bucket encrypts with another key, or not at all",
  ),
  importedDepth: {
    ...optional(integer(1, 10_000), 'number of commits to import of each branch and tag; by default all'),
    flag: 'depth',
  },
  keptCommits: {
    ...option(integer(0, 1_000_000), 10, 'number of newest commits to keep, besides those of branches and tags'),
    flag: 'keep',
  },
  localNamespaces: {
    ...optional(namespaces, 'namespaces whose names are never asked for upstream; each may have one `*`'),
    flag: 'local',
  },
  upstreamNamespaces: {
    ...optional(namespaces, 'namespaces that are mirrored, even if users create repositories in them'),
    flag: 'upstream',
  },
  forgottenNamespaces: {
    ...optional(namespaces, 'entries to remove, so that the repositories decide again'),
    flag: 'forget',
  },
  newNamespaces: optional(
    oneOf('allow', 'refuse'),
    'with `refuse`, users can create repositories only in local namespaces',
  ),
  export: option(switchValue, false, 'print a line for the shell that sets HF_ENDPOINT and HF_TOKEN'),
  workers: optional(
    anyText('COUNT|FILE'),
    'number of workers, or a YAML or JSON file that lists each with its name, weight, machine and zone',
  ),
  previous: optional(path, 'an earlier output of this command; as few files as possible get another worker'),
  extenderListen: withVariable(
    option(address, { host: '127.0.0.1', port: 9300 }, 'address at which kube-scheduler calls'),
  ),
  zoneLabel: withVariable(
    option(anyText('LABEL'), 'topology.kubernetes.io/zone', 'label of Kubernetes nodes that names their zone'),
  ),
  checkpointBytes: option(bytes(MiB, 1024 * GiB), GiB, 'size of the checkpoint that is saved, and loaded as a model'),
  samples: option(integer(1, 1_000_000), 2_000, 'number of objects in the data set'),
  sampleBytes: option(bytes(KiB, GiB), 128 * KiB, 'size of each object in the data set'),
  cleanUp: option(switchValue, false, 'measure nothing, and delete what a killed run has left in its folder'),
});
