import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { accessKey, bucket, copies, draining, progress, status, volume } from '../../test/support/admin-data.ts';
import { type AdminServer, startAdmin } from '../api/admin/http/server.ts';
import { CopysetError } from '../base/errors.ts';
import { silentAudit } from '../base/observe/audit.ts';
import { silentLog } from '../base/observe/log.ts';
import { version } from '../base/version.ts';
import { operator } from '../contracts/admin/caller.ts';
import type { ConsoleService } from '../contracts/admin/console-service.ts';
import type { AdminService, JobProgress } from '../contracts/admin/contract.ts';
import type { EdgeService } from '../contracts/admin/edge-service.ts';
import type { ForkService } from '../contracts/admin/fork-service.ts';
import type { GroupService } from '../contracts/admin/group-service.ts';
import type { LocalityService } from '../contracts/admin/locality-service.ts';
import type { NodeService } from '../contracts/admin/node-service.ts';
import type { ReplicationService } from '../contracts/admin/replication-service.ts';
import type { TargetService } from '../contracts/admin/target-service.ts';
import { runProgram } from './program.ts';

async function* each<T>(values: readonly T[]): AsyncGenerator<T> {
  yield* values;
}

let calls: unknown[] = [];
let threads = { serving: 0, wanted: 0 };

/** Records its input. */
function recorded<T>(answer: T) {
  return async (input: unknown): Promise<T> => {
    calls.push(input);
    return answer;
  };
}

function recordedJob(steps: readonly JobProgress[]) {
  return (input: unknown) => {
    calls.push(input);
    return each(steps);
  };
}

const noRoles = () => Promise.reject(new Error('test/api/openid covers these commands'));
const service: AdminService = {
  ...({} as ConsoleService & LocalityService & NodeService & GroupService & ReplicationService & TargetService),
  status: async () => ({ ...status, front: { ...status.front, threads } }),
  addVolume: async (input) => {
    calls.push(input);
    return { ...volume('c'), path: input.path };
  },
  ...({} as EdgeService & ForkService),
  setVolume: recorded(volume('a')),
  reweightVolumes: recorded([volume('a')]),
  drainVolume: recordedJob(draining),
  retireVolume: () => each([progress({ kind: 'retire', state: 'failed', error: 'no space elsewhere' })]),
  replaceVolume: () => each([progress({ kind: 'replace', state: 'done' })]),
  forgetVolume: () => each([progress({ kind: 'forget', state: 'done' })]),
  healVolume: recordedJob([progress({ kind: 'repair', state: 'done' })]),
  scrub: () =>
    each([progress({ kind: 'scrub', state: 'done', findings: [{ where: '/disks/a', problem: 'damaged' }] })]),
  followJob: () => each(draining),
  cachedObject: async () => [],
  acceptOldCatalog: async () => ({ wasOld: false }),
  takeVolumes: async () => ({ volumes: [] }),
  confirmDate: async () => ({ wasUnconfirmed: false }),
  rewrapKeys: async function* () {},
  createBackup: () => each([]),
  verifyBackup: () => each([]),
  pruneBackups: () => each([]),
  restoreBackup: () => each([]),
  cancelRestore: async () => ({ wasRunning: false }),
  listBackups: async () => ({ snapshots: [], damaged: [] }),
  listSnapshotBuckets: async () => [],
  listConflicts: () => each([]),
  measureSharing: async () => ({ objects: 0, bytes: 0, distinctBytes: 0, isEstimate: false, isAll: true }),
  explainLifecycle: () => each([]),
  lostObjects: () => each([]),
  objectLocations: () => each([copies('present', 'missing')]),
  verifyObject: ({ key }) => each(key === 'good' ? [copies('good', 'good')] : [copies('good', 'damaged')]),
  createBucket: recorded(bucket),
  listBuckets: async () => [bucket],
  setBucket: recorded(bucket),
  placeBucket: recordedJob([
    progress({ kind: 'move', volume: undefined, bucket: 'models', state: 'done', unit: 'bytes' }),
  ]),
  listHubNamespaces: async () => ({ entries: [] }),
  setHubNamespaces: async () => ({ entries: [] }),
  setQuota: async (input) => {
    calls.push(input);
    return { ...bucket, objects: 2, usedBytes: 2 ** 20, quotaBytes: input.bytes };
  },
  removeBucket: async () => {
    throw new CopysetError('not_empty', 'bucket models still holds objects');
  },
  createRole: noRoles,
  listRoles: noRoles,
  setRole: noRoles,
  removeRole: noRoles,
  createKey: recorded({ ...accessKey, secretAccessKey: 'a-secret' }),
  listKeys: async () => [accessKey],
  setKey: recorded(accessKey),
  replaceRootKey: recorded({
    accessKeyId: 'NEWROOT',
    needsRestart: true,
    isWithdrawn: false,
    isSaved: true,
    adminKeys: [],
    otherSites: [],
  }),
  removeKey: async () => [accessKey],
  verifyCatalog: () => each([progress({ kind: 'catalog-verify', state: 'done' })]),
  rebuildCatalog: () => {
    throw new CopysetError('journal.missing', 'bring back /disks/b', { details: { volumes: ['b'] } });
  },
};

let folder: string;
let server: AdminServer;

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'copyset-cli-'));
  const listen = { host: '127.0.0.1', port: 0 };
  server = await startAdmin({
    service,
    directory: folder,
    listen,
    log: silentLog,
    audit: silentAudit,
    gate: () => operator,
  });
});

afterAll(async () => {
  await server.close();
  await rm(folder, { recursive: true });
});

type Ran = { readonly code: number; readonly out: string; readonly err: string };

async function run(line: string, isTerminal = true): Promise<Ran> {
  calls = [];
  let [out, err] = ['', ''];
  const code = await runProgram(line.split(' '), {
    out: (text) => {
      out += text;
    },
    err: (text) => {
      err += text;
    },
    outBytes: async () => undefined,
    outIsTerminal: isTerminal,
    errIsTerminal: isTerminal,
    environment: { COPYSET_DIR: folder },
  });
  return { code, out, err };
}

function jsonLines(text: string): unknown[] {
  return text
    .trimEnd()
    .split('\n')
    .map((line) => JSON.parse(line) as unknown);
}

describe('status', () => {
  test.each([
    [{ serving: 2, wanted: 2 }, 'Data threads: 2'],
    [{ serving: 0, wanted: 1 }, 'Data threads: 0 of 1'],
  ])('says how many threads serve: %j', async (serving, line) => {
    threads = serving;
    expect((await run('status --details')).out).toContain(line);
    threads = { serving: 0, wanted: 0 };
  });

  test('--details prints tables on a terminal', async () => {
    const { code, out } = await run('status --details');
    expect(code, 'there is a problem').toBe(3);
    expect(out).toContain('New buckets: 3 copies, write quorum 2. Under-replicated blocks: 17');
    expect(out).toContain('Stored: 10 GiB in all replicas, which take 20 GiB with the copies of the storage engines');
    expect(out).not.toMatch(/Data threads|sendfile/);
    expect(out).toMatch(/Memory for transfers: 0 B of 256(\.0)? MiB used/);
    expect(out).toContain('Unfinished uploads: 16 MiB in 2 parts\n');
    expect(out).toMatch(/^a +active {2}disk {3}1,234 {2}5\.0 GiB/m);
    expect(out).toContain('/disks/b (its path leads nowhere)');
    expect(out).toContain('Problems:\n  volume b is gone [volume.offline]\n');
  });

  test.each([
    ['status --json', true],
    ['status', false],
  ])('%s is one line of JSON (terminal: %s)', async (line, isTerminal) => {
    expect(jsonLines((await run(line, isTerminal)).out)).toEqual([status]);
  });
});

describe('volume', () => {
  test('ls prints a table, or JSON lines', async () => {
    expect((await run('volume ls')).out.split('\n')[0]).toMatch(
      /^VOLUME +STATE +KIND +BLOCKS +LIVE +USED +FREE +WEIGHT +DOMAIN +ID +PATH$/,
    );
    expect(jsonLines((await run('volume ls', false)).out)).toEqual(status.volumes);
  });

  test('add and set send the options, and add an absolute path', async () => {
    expect((await run('volume add x --weight 3 --domain a/b/c/d/e')).code).toBe(0);
    expect(calls).toEqual([{ path: join(process.cwd(), 'x'), weight: 3, domain: 'a/b/c/d/e' }]);
    expect((await run('volume set b --kind nvme')).code).toBe(0);
    expect(calls).toEqual([{ volume: 'b'.repeat(16), kind: 'nvme' }]);
  });

  test.each(['b', 'bbbb', '/disks/b', 'b'.repeat(16)])('drain finds the volume by %s', async (name) => {
    expect((await run(`volume drain ${name}`)).code).toBe(0);
    expect(calls).toEqual([{ volume: 'b'.repeat(16) }]);
  });

  test('an unknown volume is an error that lists the existing ones', async () => {
    const { code, err } = await run('volume drain zzz');
    expect(code).toBe(2);
    expect(err).toContain('no volume matches "zzz". Volumes of this store:\n  a  /disks/a');
  });

  test('heal works for one volume and for all', async () => {
    await run('volume heal b');
    expect(calls).toEqual([{ volume: 'b'.repeat(16) }]);
    await run('volume heal');
    expect(calls).toEqual([{}]);
  });

  test('a failed job sets the exit code', async () => {
    const { code, err } = await run('volume retire b');
    expect(code).toBe(3);
    expect(err).toContain('retire of b failed: no space elsewhere');
  });
});

describe('bucket', () => {
  test('create and set send only the options that were given', async () => {
    expect(await run('bucket create models --copies 2 --block-bytes 4MiB')).toMatchObject({ code: 0 });
    expect(calls).toEqual([{ bucket: 'models', copies: 2, blockBytes: 2 ** 22 }]);
    expect(await run('bucket set models --write-quorum 3')).toMatchObject({ code: 0 });
    expect(calls).toEqual([{ bucket: 'models', writeQuorum: 3 }]);
    expect((await run('bucket quota models 5GiB')).out).toContain('5.0 GiB');
    expect(await run('bucket quota models none')).toMatchObject({ code: 0 });
    expect((await run('bucket quota models plenty')).err).toContain('the size is "plenty"');
    expect(await run('bucket set models')).toMatchObject({
      code: 2,
      err: expect.stringContaining('use --write-quorum, --block-bytes or --md5-etags') as unknown,
    });
  });

  test('ls prints a table', async () => {
    const { out, err } = await run('bucket ls');
    expect(out).toMatch(/^models +3 +any +2 +8\.0 MiB +on +~1,234 +~1\.0 GiB +1970-01-01$/m);
    expect(err).toContain('~ marks the size at an earlier count');
  });

  test('placement shows the rule, or changes it and follows the move', async () => {
    expect((await run('bucket placement models')).out).toMatch(/^models +3 +any /m);
    const { code, err } = await run('bucket placement models hdfs=1 --copies 3');
    expect({ code, calls }).toEqual({ code: 0, calls: [{ bucket: 'models', placement: 'hdfs=1', copies: 3 }] });
    expect(err).toContain('move of models done');
  });

  test('rm rejects a bucket that contains objects', async () => {
    expect(await run('bucket rm models')).toMatchObject({ code: 2 });
  });
});

describe('progress', () => {
  test('is one line on a terminal, with the remaining time', async () => {
    const { err } = await run('volume drain b');
    expect(err.split('\r\x1b[K').slice(1)).toEqual([
      'drain of b: 0 blocks',
      'drain of b: 1,200 of 4,800 blocks, 25 %, 12 s left',
      'drain of b: 1,201 of 4,800 blocks, 25 %, 12 s left',
      'drain of b done: 4,800 blocks\n',
    ]);
  });

  test('is printed as JSON lines in a pipe', async () => {
    const { out, err } = await run('volume drain b --json', false);
    expect([jsonLines(out), err]).toEqual([draining, '']);
  });

  test('shows findings', async () => {
    expect((await run('scrub')).err).toContain('/disks/a: damaged\n');
  });
});

describe('object', () => {
  test('locations shows each copy', async () => {
    const { code, out } = await run('object locations b/k');
    expect([code, out]).toEqual([
      0,
      [
        `b3sum ${'c'.repeat(64)}  from byte 0, 100 B`,
        '    2 copies, placement hdfs=1, partition 17, each on its own volume; ' +
          'waits for repair since 1970-01-01T00:00:00.000Z',
        '    present      /disks/a  (disk at s/z/r/n/a: copyset)',
        '    missing      /disks/a  (disk at s/z/r/n/a: copyset)',
        '',
      ].join('\n'),
    ]);
  });

  test('verify succeeds if every copy is good', async () => {
    expect(await run('object verify b/good')).toMatchObject({ code: 0, err: 'copies: 2 good\n' });
    expect(await run('object verify b/some/bad')).toMatchObject({ code: 3, err: 'copies: 1 good, 1 damaged\n' });
  });

  test.each(['b', '/k', 'b/'])('%s is not an object', async (name) => {
    expect(await run(`object verify ${name}`)).toMatchObject({ code: 2 });
  });
});

describe('catalog', () => {
  test('verify uses the running server', async () => {
    expect((await run('catalog verify')).code).toBe(0);
  });

  test('an error says what happened and what to do, as text and as JSON', async () => {
    expect(await run('catalog rebuild')).toMatchObject({
      code: 3,
      err:
        'copyset: bring back /disks/b\n' +
        '  reconnect the volumes named in the message; if they are lost for good, run `copyset catalog recover`\n',
    });
    const [line] = jsonLines((await run('catalog rebuild --json')).err);
    expect(line).toMatchObject({ error: { code: 'journal.missing', details: { volumes: ['b'] } } });
  });
});

describe('command line', () => {
  test('prints the version of the package', async () => {
    expect(await run('--version')).toEqual({ code: 0, out: `${version}\n`, err: '' });
  });

  test('prints help, and an error for unknown commands', async () => {
    expect(await run('--help')).toMatchObject({ code: 0, err: '' });
    expect((await run('volume drain --help')).out).toMatch(/env\s+COPYSET_DIR/);
    expect(await run('volme')).toMatchObject({
      code: 2,
      err: expect.stringContaining('Did you mean volume?') as unknown,
    });
    expect(await run('volume drain')).toMatchObject({ code: 2 });
    expect(await run('status --frob')).toMatchObject({ code: 2 });
    expect(await run('status more')).toMatchObject({ code: 2 });
  });

  test.each(['frob', 'checkpoint accept s3://runs/a', 'help frob', 'help backup frob', 'backup create --adopt'])(
    'the error for the unknown name in `%s` points to the changelog',
    async (line) => {
      expect(await run(line)).toMatchObject({ code: 2, err: expect.stringContaining('CHANGELOG.md') as unknown });
    },
  );

  test('names an invalid option', async () => {
    const { code, err } = await run('dev --listen 9');
    expect([code, err]).toEqual([2, 'copyset: --listen is "9"; expected HOST:PORT\n']);
  });

  test('reports that no server is running', async () => {
    expect(await run('status --dir /nowhere')).toMatchObject({
      code: 3,
      err: expect.stringContaining('no server') as unknown,
    });
  });
});
