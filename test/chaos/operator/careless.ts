/**
 * Random arguments for commands, which a tired operator uses on the tenants' buckets and the deployment's machines.
 * Many of them must be refused. Unlike a case, such a line has no expected result, so only the general checks judge it.
 */
import { checkpointRule, limitedTeam, ruleArguments } from '../deployment/tenants.ts';
import type { Choices } from './choices.ts';

/** `undo` has the arguments with which the same command ends a setting that would keep the store unhealthy. */
export type Arguments = string | { readonly text: string; readonly undo: string };
type Topic = Readonly<Record<string, (choose: Choices) => Arguments | Promise<Arguments>>>;

const none = () => '';

export const carelessTopics = {
  failover: {
    failover: (choose) => `${choose.oneOf(choose.sharedBucket(), `--from ${choose.otherSite()}`)} ${choose.force()}`,
    failback: (choose) => `${choose.maybe('--stay')} ${choose.force()}`,
    'bucket replicate': (choose) => {
      const change = choose.oneOf(
        `--sites ${choose.sites()}`,
        `--sites ${choose.sites()}`,
        `--standby ${choose.site()} ${choose.force()}`,
        `--standby none ${choose.force()}`,
        `--failover ${choose.oneOf('automatic', 'manual')}`,
        `--standby-loss ${choose.oneOf('release', 'wait')}`,
        `--reads ${choose.oneOf('latest', 'local')}`,
        '--multi-primary',
        '--no-multi-primary',
        '--stop',
      );
      return `${choose.sharedBucket()} ${change}`;
    },
    'site rm': (choose) => choose.site(),
    'site limit': (choose) => {
      const site = choose.otherSite();
      return { text: `${site} ${choose.oneOf('1KiB', '16KiB')}`, undo: `${site} off` };
    },
  },
  sites: {
    'bucket rejoin': (choose) => choose.sharedBucket(),
    'site invite': (choose) => `${choose.site()} ${choose.maybe('--replace')}`,
    'site join': (choose) => choose.invitation(),
    'site leave': none,
    'site take-over': (choose) => choose.force(),
    'site verify': (choose) => choose.maybe('--repair'),
    undo: (choose) => `${choose.folder()} ${choose.oneOf('--since 1h', '--since 20s', '--accept', '--forget')}`,
    unreplicated: (choose) => choose.oneOf('', '--discard'),
  },
  nodes: {
    'node drain': (choose) => `${choose.node()} ${choose.maybe('--undo')} ${choose.force()}`,
    'node replace': (choose) => `${choose.node()} ${choose.maybe(choose.node())}`,
    'node forget': (choose) => choose.node(),
    'node maintenance': (choose) => {
      const node = choose.node();
      return { text: `on ${node}`, undo: `off ${node}` };
    },
  },
  managed: {
    'node invite': none,
    // The machine is a node already, and the invitation is one for a site, so these two must be refused.
    'node init': () => '--no-start',
    'node join': async (choose) => `${await choose.invitation()} --no-start`,
    'node wait': () => '--timeout 2s',
    // No node is ever lost for good, so the operator names none.
    'catalog replace-etcd': (choose) => choose.maybe('--yes'),
  },
  volumes: {
    'volume add': (choose) => choose.disk(),
    'volume drain': (choose) => choose.volume(),
    'volume set': (choose) => `${choose.volume()} --weight ${choose.oneOf('0.2', '1', '3')}`,
    'volume reweight': none,
    'volume retire': (choose) => choose.volume(),
    'volume replace': async (choose) => `${choose.volume()} ${choose.oneOf('', await choose.disk())}`,
    'volume forget': (choose) => choose.volume(),
    'volume heal': none,
  },
  placement: {
    'bucket placement': (choose) => {
      const protection = choose.oneOf(`--erasure ${choose.code()}`, `--copies ${choose.oneOf('3', '4')}`);
      return `${choose.bucket()} any ${protection} ${choose.force()}`;
    },
    scrub: (choose) => choose.oneOf('', '--deep'),
  },
  buckets: {
    'bucket create': (choose) => choose.oneOf('spare', `spare --erasure ${choose.code()}`, choose.ownBucket()),
    'bucket rm': (choose) => choose.oneOf('spare', choose.ownBucket()),
    'bucket set': (choose) => `${choose.bucket()} --block-bytes ${choose.oneOf('1MiB', '4MiB')}`,
    'bucket quota': (choose) => `${choose.bucket()} ${choose.oneOf('10GiB', 'none')}`,
    'bucket versioning': (choose) => `${choose.bucket()} ${choose.oneOf('on', 'off')}`,
    'hub prune': () => 'alice/model --keep 1 --yes',
    'hub namespaces': () => '--local alice',
  },
  backups: {
    'backup create': (choose) => choose.maybe(`${choose.backupUrl()} ${choose.maybe('--new-repository')}`),
    'backup restore': (choose) => `${choose.ownBackupUrl()} ${choose.oneOf('', choose.folder(), choose.folder())}`,
    'backup verify': none,
    'backup prune': (choose) => choose.maybe(choose.backupUrl()),
    'backup rm': async (choose) =>
      `${choose.ownBackupUrl()} ${await choose.snapshot()} --backup-key-file ${choose.file('backup.key')}`,
    'backup create-key': (choose) => choose.file(choose.oneOf('backup.key', 'spare-backup.key')),
    'encryption create-master-key': (choose) => choose.file(choose.oneOf('master.key', 'spare-master.key')),
    'encryption create-key': () => 'payroll',
    'encryption rotate': (choose) => choose.maybe('--prepare'),
    'encryption rewrap': none,
  },
  catalog: {
    'catalog recover': none,
    'catalog verify': none,
    'catalog rebuild': none,
    'catalog accept-loss': none,
    'catalog accept-old': none,
    'catalog take-volumes': none,
    'clock confirm': () => new Date().toISOString().slice(0, 10),
    'format enable': none,
  },
  access: {
    'key create': () => 'spare --admin read-only',
    'key set': async (choose) => {
      const spare = await choose.spareKey();
      const limited = choose.limitedKey() ?? spare;
      return choose.oneOf(
        `${spare} --admin full`,
        `${spare} ${choose.oneOf('--disable', '--enable')}`,
        `${limited} --max-requests ${choose.oneOf('5', String(limitedTeam.requests))}`,
        `${limited} --max-read ${choose.oneOf('1MiB', 'off')} --max-write ${choose.oneOf('1MiB', 'off')}`,
      );
    },
    'key rm': (choose) => choose.spareKey(),
    'role create': async (choose) =>
      `${choose.oneOf('spare', 'other')} --admin read-only --key ${await choose.spareKey()}`,
    'role set': (choose) =>
      `spare ${choose.oneOf('--end-sessions', '--disable', '--enable')} ${choose.maybe('--max-requests 10')}`,
    'role rm': () => 'spare',
  },
  copies: {
    'target add': (choose) => `spare s3://${choose.bucket()}/alice/ ${choose.targetFolder()} --delete`,
    'target limit': () => 'nas 1MiB',
    'target scan': () => 'nas',
    'target rm': () => 'spare',
    'edge add': (choose) => `${choose.oneOf('paris', 'spare')} --buckets ${choose.bucket()}`,
    'edge set': (choose) => `paris --buckets models${choose.maybe(',runs')}`,
    'edge rm': () => 'spare',
  },
  warming: {
    warmup: (choose) => {
      const pin = `s3://models/${choose.oneOf('', 'alice/', 'bob/a/')} --edge paris`;
      return { text: `${pin} ${choose.oneOf('', '', '--machines all', '--machines edge1')}`, undo: `${pin} --evict` };
    },
  },
  checkpoints: {
    'checkpoint rule': (choose) => {
      const bucket = choose.checkpointBucket();
      return choose.oneOf(
        `${ruleArguments(bucket)} --yes`,
        `${ruleArguments(bucket, checkpointRule.keep + 2)} --yes`,
        // Without --yes, this stricter rule must delete nothing.
        ruleArguments(bucket, checkpointRule.keep - 1),
        `s3://${choose.bucket()}/spare/ ${choose.oneOf('--keep 2', '--off')} --yes`,
      );
    },
    'checkpoint ls': (choose) => `s3://${choose.checkpointBucket()}/`,
    'checkpoint latest': (choose) => `s3://${choose.checkpointBucket()}/${checkpointRule.run}`,
  },
  reports: {
    status: () => '--details',
    doctor: none,
    'config show': none,
    console: none,
    'bucket ls': none,
    'key ls': none,
    'role ls': none,
    'volume ls': none,
    'node ls': none,
    'site ls': none,
    'edge ls': none,
    'target ls': none,
    'backup ls': none,
    'encryption ls': none,
    'format show': none,
    'lifecycle explain': (choose) => choose.bucket(),
    conflicts: none,
    locate: (choose) => choose.folder(),
    shards: (choose) => `${choose.folder()} --workers 3`,
    'object locations': (choose) => choose.object(),
    'object verify': (choose) => choose.object(),
    'object lost': none,
    follow: () => 'repair',
  },
} satisfies Record<string, Topic>;

export const carelessArguments: Topic = Object.assign({}, ...Object.values(carelessTopics));
