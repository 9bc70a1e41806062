/**
 * old-records.jsonl.zst has records that the codecs of each release have encoded, so it is never written again. For
 * every kind, it has examples with all fields and with only the required ones, and what that release read from them.
 * The other examples have a label that says what is special about them.
 */
import { readFileSync } from 'node:fs';
import { zstdDecompressSync } from 'node:zlib';
import { describe, expect, test } from 'vitest';
import { endedTokensCodec } from '../../../api/console/ended-tokens.ts';
import { present } from '../../../base/assert.ts';
import { compareBytes, hex, utf8 } from '../../../base/bytes.ts';
import { systemClock } from '../../../base/clock.ts';
import { seededRandom } from '../../../base/random.ts';
import { patternOf } from '../../../contracts/checkpoints/rules.ts';
import { catalogCopyCodec } from '../../../features/backup/catalog-copy/copy-record.ts';
import { repositoryCodec } from '../../../features/backup/repository-record.ts';
import { backupRunCodec, storeRestoreCodec } from '../../../features/backup/service/run-records.ts';
import { memberCodec } from '../../../features/edge/site/member-records.ts';
import { edgeReportCodec } from '../../../features/edge/site/reports.ts';
import { eventQueueCodec } from '../../../features/events/queue-record.ts';
import { verificationCodec } from '../../../features/sites/admin/verify/record.ts';
import {
  greetersCodec,
  groupChangeCodec,
  groupPositionCodec,
  siteListenerCodec,
} from '../../../features/sites/group/records.ts';
import { copyCodec, retryCodec, targetProgressCodec } from '../../../features/targets/records.ts';
import { accessKeyCodec } from '../../catalog/access-keys.ts';
import { isInForce } from '../../catalog/app-locks.ts';
import { findBucket } from '../../catalog/buckets.ts';
import type { RecordDecoder } from '../../catalog/codec.ts';
import { allKept, allTallies, recordBytesOf, tallyCodec } from '../../catalog/kept.ts';
import { quotaUsage } from '../../catalog/quotas.ts';
import { allAppLocks, appLockCodec, lockLedgerCodec } from '../../catalog/records/app-lock.ts';
import { allAttachments, allEdges, attachmentCodec, edgeCodec, targetCodec } from '../../catalog/records/attachment.ts';
import { bucketCodec, bucketKey } from '../../catalog/records/bucket.ts';
import { bucketChangesCodec } from '../../catalog/records/bucket-changes.ts';
import { allBucketCounts, bucketCountCodec } from '../../catalog/records/bucket-count.ts';
import { logBatchCodec, logHeadCodec } from '../../catalog/records/bucket-log.ts';
import { damageCodec } from '../../catalog/records/damage.ts';
import { dataKeyCodec } from '../../catalog/records/data-key.ts';
import { dateCodec } from '../../catalog/records/date.ts';
import { eventCodec, eventKey } from '../../catalog/records/event.ts';
import { groupCodec } from '../../catalog/records/group.ts';
import { growthCodec } from '../../catalog/records/growth.ts';
import { markCodec } from '../../catalog/records/history-mark.ts';
import { layoutCodec } from '../../catalog/records/layout-entry.ts';
import { lifecyclePassCodec } from '../../catalog/records/lifecycle.ts';
import { moveCodec } from '../../catalog/records/move.ts';
import { slicesCodec } from '../../catalog/records/slices.ts';
import { allStampBounds, stampBoundCodec, stampBoundKey } from '../../catalog/records/stamp-bound.ts';
import { storeCodec, storeKey } from '../../catalog/records/store-entry.ts';
import { trashCodec } from '../../catalog/records/trash.ts';
import { tombstoneCodec, versionCodec } from '../../catalog/records/version.ts';
import { volumeCodec } from '../../catalog/records/volume-entry.ts';
import { volumePositionCodec } from '../../catalog/records/volume-position.ts';
import { repairCodec } from '../../catalog/repair-queue.ts';
import { linkCodec } from '../../catalog/replicated.ts';
import { collectRecords, readRecord } from '../../catalog/stored.ts';
import { finishedUploadCodec, partCodec, uploadCodec } from '../../catalog/uploads.ts';
import { usedKeysCodec } from '../../catalog/used-keys.ts';
import type { Kv, Put } from '../../kv/kv.ts';
import { MemoryKv } from '../../kv/memory/memory-kv.ts';
import { deriveRecords } from './derive.ts';
import { migrateRecord } from './steps.ts';
import { Fields } from './tags.ts';
import { unknownBucketId } from './to-level-11.ts';

const levels = { f6a5159: 1, '33f4c31c': 1, '28558e9f': 3, '6abb0f50': 6, dfbf5e47: 11 };

type Line = { release: keyof typeof levels; kind: string; key: string; value: string; label?: string; read?: object };

const examples = zstdDecompressSync(readFileSync(`${import.meta.dirname}/old-records.jsonl.zst`))
  .toString()
  .trimEnd()
  .split('\n')
  .map((text) => {
    const { key, value, ...line } = JSON.parse(text) as Line;
    const record: Put = { key: Buffer.from(key, 'hex'), value: Buffer.from(value, 'hex') };
    return { ...line, level: levels[line.release], record };
  });

type Example = (typeof examples)[number];

function migrate({ level, record }: Example): Put {
  return present(migrateRecord(level, record), 'a migrated record');
}

function labelled(label: string): Example {
  return present(
    examples.find((each) => each.label === label),
    label,
  );
}

function read<R>(codec: RecordDecoder<R>, label: string): R {
  return codec.decode(migrate(labelled(label)).value);
}

/** Returns the example that has all fields. */
function fullExample(release: Line['release'], kind: string): Example {
  return present(
    examples.find((each) => each.release === release && each.kind === kind),
    kind,
  );
}

describe('every kind of record', () => {
  const decoders: Readonly<Record<string, RecordDecoder<object>>> = {
    'access key': accessKeyCodec,
    attachment: attachmentCodec,
    'backup run': backupRunCodec,
    bucket: bucketCodec,
    'catalog copy': catalogCopyCodec,
    'changes of buckets': bucketChangesCodec,
    checkpoint: volumePositionCodec,
    'copy at a target': copyCodec,
    damage: damageCodec,
    'data key': dataKeyCodec,
    date: dateCodec,
    debt: repairCodec,
    edge: edgeCodec,
    'edge report': edgeReportCodec,
    'ended tokens': endedTokensCodec,
    event: eventCodec,
    'event queue': eventQueueCodec,
    'finished upload': finishedUploadCodec,
    greeters: greetersCodec,
    group: groupCodec,
    'group change': groupChangeCodec,
    'group position': groupPositionCodec,
    growth: growthCodec,
    'history mark': markCodec,
    'kept version': versionCodec,
    layout: layoutCodec,
    'ledger of locks': lockLedgerCodec,
    'lifecycle pass': lifecyclePassCodec,
    link: linkCodec,
    lock: appLockCodec,
    'log batch': logBatchCodec,
    'log head': logHeadCodec,
    'member of a fleet': memberCodec,
    move: moveCodec,
    part: partCodec,
    'progress of a target': targetProgressCodec,
    'removed stamps': stampBoundCodec,
    repair: repairCodec,
    repository: repositoryCodec,
    restore: storeRestoreCodec,
    'retry at a target': retryCodec,
    site: { decode: (bytes) => ({ json: new Fields(bytes).text(1) }) },
    'site listener': siteListenerCodec,
    slices: slicesCodec,
    'stamp bound': stampBoundCodec,
    'tally of deletes': tallyCodec,
    target: targetCodec,
    tombstone: tombstoneCodec,
    trash: trashCodec,
    upload: uploadCodec,
    'used master keys': usedKeysCodec,
    verification: verificationCodec,
    version: versionCodec,
    volume: volumeCodec,
    'volume position': volumePositionCodec,
  };

  const droppedKinds = [
    ...['backup jobs', 'change', 'checkpoint pass', 'claim', 'count of shared content', 'cursor'],
    ...['cursor of the bucket logs', 'job position', 'link report', 'queued cut', 'quota share', 'staged block'],
  ];

  /** These replacements turn the path of an old field into today's. */
  const renamed: readonly (readonly [RegExp, string])[] = [
    [/\.quotaBytes$/, '.pendingQuotaBytes'],
    [/\.hubOwners\./, '.hubNamespaces.'],
    [/^attachment\.owner$/, 'attachment.hostingSite'],
    [/^(lock|ledger of locks.*)\.owner$/, '$1.accessKey'],
    [/^move\.mark$/, 'move.stamp'],
    [/^member of a fleet\.claim\./, 'member of a fleet.info.'],
    [/(edge\.buckets\.\d)$/, '$1.name'],
  ];

  const removed = [
    /\.(pausedUntilMs|partlyRestoredFrom|isOnlyBehind|isNew|lastFile|mayBeDeleted|wasVersioned|replacedBytes)$/,
    /\.sites\.droppedAt\./,
    /^(trash\.state|catalog copy\.writtenAtMs|repository\.(revision|incarnation|packs))$/,
  ];

  /** The links in the examples have the end of an earlier batch. */
  const removedUpToLevel6 = [/^progress of a target\.(trouble|problem)$/, /^link\.endOfNext\./];

  /** These fields are new, or have another value. */
  const set: readonly (readonly [RegExp, unknown])[] = [
    [/\.restore\.url$/, 'URL'],
    [/\.sites\.keepsLostStandby$/, true],
    [/\.checkpointRules\.\d\.pattern$/, 'runs/*/'],
    [/^progress of a target\.incarnation$/, ''],
  ];

  const setUpToLevel6: readonly (readonly [RegExp, unknown])[] = [
    [/\.recordBytes$/, 0],
    [/edge\.buckets\.\d\.id$/, unknownBucketId],
    [/\.hasReturned$/, true],
  ];

  /** Returns the plain values of a record by their path. The version of a finished upload is tested separately. */
  function flatten(value: unknown, path: string): [string, unknown][] {
    if (path === 'finished upload.version' || /\.checkpointRules\.1$/.test(path)) return [];
    if (value instanceof Uint8Array) return [[path, hex(value)]];
    if (typeof value !== 'object' || value === null) return [[path, value]];
    const entries = Object.entries(value instanceof Map ? [...value] : value);
    return entries.flatMap(([name, each]) => flatten(each, `${path}.${name}`));
  }

  const plain = examples.filter(({ label }) => label === undefined);

  test.for(plain.filter(({ kind }) => !droppedKinds.includes(kind)))(
    'keeps its meaning: $kind of $release',
    (example) => {
      const { kind, level, release } = example;
      const after = flatten(present(decoders[kind], kind).decode(migrate(example).value), kind);
      // A bucket with all fields of 6abb0f50 is a dropped copy.
      const gone = [
        ...removed,
        ...(level <= 6 ? removedUpToLevel6 : []),
        ...(release === '6abb0f50' ? [/\.hold$/] : []),
      ];
      const expected = new Map(
        flatten(example.read, kind)
          .filter(([path]) => !gone.some((pattern) => pattern.test(path)))
          .map(([path, value]) => [renamed.reduce((sofar, [from, to]) => sofar.replace(from, to), path), value]),
      );
      for (const [pattern, value] of [...set, ...(level <= 6 ? setUpToLevel6 : [])])
        for (const [path] of after) if (pattern.test(path)) expected.set(path, value);
      expect(Object.fromEntries(after)).toEqual(Object.fromEntries(expected));
    },
  );

  test('is dropped only if it can be spared', () => {
    const dropped = plain.filter(({ level, record }) => migrateRecord(level, record) === undefined);
    expect(dropped).toEqual(plain.filter(({ kind }) => droppedKinds.includes(kind)));
  });

  test('keeps its key, except for events and the bound of the stamps, which move forwards once', () => {
    const moved = plain.flatMap(({ level, record }) => {
      const result = migrateRecord(level, record);
      if (result === undefined || result.key === record.key) return [];
      expect(compareBytes(result.key, record.key)).toBeGreaterThan(0);
      expect(migrateRecord(level, result)).toEqual(result);
      return hex(result.key);
    });
    const event = eventKey({ webhook: 'hook', team: 'root' }, 77, Buffer.alloc(8, 9));
    expect(new Set(moved)).toEqual(new Set([hex(stampBoundKey(0)), hex(event)]));
  });

  test('of a level up to 6 is mapped in the same way at level 1, which old backups state', () => {
    for (const { level, record } of examples.filter((each) => each.level <= 6))
      expect(migrateRecord(1, record)).toEqual(migrateRecord(level, record));
  });

  test("of today's level is returned as it is", () => {
    for (const { record } of examples) expect(migrateRecord(14, record)).toBe(record);
  });
});

describe('a version', () => {
  test('keeps the boundaries and the numbers of its parts, in the bytes that this program would write', () => {
    expect(read(versionCodec, 'object with four parts').partBytes).toEqual([5242880, 5242880, 5242880, 17]);
    expect(read(versionCodec, 'object with 10,000 parts').partBytes).toEqual(Array(10_000).fill(5242880));
    expect(read(versionCodec, 'encrypted object with gaps between its parts')).toMatchObject({
      partBytes: [9, 9, 9, 4],
      encryption: { partNumbers: [1, 2, 3, 7] },
    });
    for (const { value } of examples.filter(({ kind }) => kind === 'version').map(migrate))
      expect(hex(value)).toBe(hex(versionCodec.encode(versionCodec.decode(value))));
  });

  test('that needs no change is the same array', () => {
    const simple = examples.filter(({ kind, read }) => kind === 'version' && read && !('partBytes' in read));
    expect(simple).toHaveLength(5);
    for (const example of simple) expect(migrate(example).value).toBe(example.record.value);
  });

  test.for(Object.keys(levels) as Line['release'][])('in a finished upload of %s is mapped too', (release) => {
    const { version } = finishedUploadCodec.decode(migrate(fullExample(release, 'finished upload')).value);
    expect(hex(version)).toBe(hex(migrate(fullExample(release, 'version')).value));
  });
});

describe('a bucket', () => {
  test.for([
    ['bucket of the first release', true],
    ['bucket without MD5 ETags', false],
    ['bucket of level 11 without MD5 ETags', false],
  ] as const)('keeps its kind of ETags: %s', ([label, md5Etags]) => {
    expect(read(bucketCodec, label).md5Etags).toBe(md5Etags);
  });

  test('has checkpoint rules that name runs, and loses none that keeps more', () => {
    const rules = read(bucketCodec, 'checkpoint rules').checkpointRules ?? [];
    expect(rules).toEqual([
      { pattern: '*/', keep: 3, every: 100 },
      { pattern: '*/' },
      { pattern: '', keep: 2, sites: 2, graceMs: 5 },
    ]);
    expect(rules.map((rule) => patternOf(rule).folders)).toEqual([['*'], ['*'], []]);
  });

  test.each(['6abb0f50', 'dfbf5e47'] as const)(
    'of %s that fails over by itself still waits for its standby',
    (release) => {
      const { sites } = bucketCodec.decode(migrate(fullExample(release, 'bucket')).value);
      expect(sites).toMatchObject({ failsOverAutomatically: true, keepsLostStandby: true });
    },
  );

  test('accepts writes if it was in use while a restore wrote into it', () => {
    expect(read(bucketCodec, 'restore into a bucket in use').restore).toBeUndefined();
  });

  test('loses its hold only if it is a dropped copy, and stays incomplete if it was left out', () => {
    const sites = (label: string) => read(bucketCodec, label).sites;
    expect(sites('home that is taking over')?.hold).toBe('taking-over');
    expect(sites('dropped copy')?.hold).toBeUndefined();
    expect(sites('dropped copy')?.dropped).toEqual({ home: 'b', epoch: 1, changeCount: 6 });
    const replica = { self: 'a', selfNumber: 1, home: 'b', replicas: ['a'], epoch: 0, changeCount: 0 };
    expect(sites('replaced home that was left out')).toEqual({ ...replica, isIncomplete: true });
  });
});

describe('a policy', () => {
  const statementsOf = (label: string) => JSON.parse(read(accessKeyCodec, label).policy).Statement;

  test('that repeats a name keeps only the last one, which was enforced', () => {
    expect(read(bucketCodec, 'bucket policy with a repeated name').policy).toBe(
      '{"Version":"2012-10-17","Statement":{"Effect":"Allow","Principal":"*","Action":"s3:GetObject",' +
        '"Resource":"arn:aws:s3:::photos/*"}}',
    );
    expect(read(accessKeyCodec, 'key policy with a repeated name').policy).toBe(
      '{"Version":"2012-10-17","Statement":{"Effect":"Deny","Action":"s3:GetObject","Resource":"*"}}',
    );
  });

  test('covers the new names of the actions that it has covered', () => {
    const allow = { Effect: 'Allow', Resource: '*', Action: 'admin:*' };
    expect(statementsOf('key policy with renamed actions')).toEqual([
      allow,
      { Effect: 'Deny', Resource: '*', Action: ['admin:cutTensors', 'admin:setHubNamespaces'] },
    ]);
    expect(statementsOf('key policy with patterns of renamed actions')).toEqual([
      allow,
      { Effect: 'Deny', Resource: '*', NotAction: ['admin:l?st*Owners', 'admin:listHubNamespaces'] },
    ]);
  });
});

test.for([
  ['lost volume: it was offline or did not respond for too long', 'offline'],
  ['lost volume: it was offline for too long while it was being drained', 'offline-while-draining'],
  ['retired volume: a sync failed', 'sync-failed'],
  ['draining volume: its errors kept growing', 'errors'],
  ['draining volume: replaced by', 'replaced'],
  ['lost volume: replaced by', undefined],
  ['lost volume: asked for by an operator', undefined],
] as const)('the reason becomes a cause in a %s', ([label, cause]) => {
  expect(read(volumeCodec, label).cause).toBe(cause);
});

test('a volume that was behind is distrusted until it has been compared', () => {
  expect(volumePositionCodec.decode(migrate(fullExample('6abb0f50', 'volume position')).value).hasReturned).toBe(true);
});

test('a link keeps the end of a batch only if it is applying that batch', () => {
  expect(read(linkCodec, 'link in the middle of a batch').endOfNext).toMatchObject({ sequence: 5, recordBytes: 0 });
  expect(read(linkCodec, 'link with the end of an earlier batch').endOfNext).toBeUndefined();
});

test.for(['first', 'second'])('a target still knows a taken name of the %s kind', (kind) => {
  expect(read(retryCodec, `taken name of the ${kind} kind`).isNameTaken).toBe(true);
});

test.for([
  ['a key that no release wrote', utf8('~x'), Uint8Array.of(1), 'format.unknown_version', '~x'],
  ['a newer version', utf8('O\0a b'), Uint8Array.of(3), 'format.unknown_version', 'O%00a%20b'],
  ['a record that is cut off', bucketKey('photos'), Uint8Array.of(1, 2, 9, 97), 'format.damaged', 'Bphotos'],
  ['a policy that is not JSON', utf8('IAKID'), Uint8Array.of(1, 5, 1, 123), 'format.damaged', 'IAKID'],
] as const)('%s is refused with its key', ([, key, value, code, printed]) => {
  const message = expect.stringContaining(`the key ${printed} cannot be migrated`);
  expect(() => migrateRecord(6, { key, value })).toThrow(expect.objectContaining({ code, message }));
});

describe('what is derived', () => {
  const [photos, restored] = ['0123456789abcdef', 'fedcba9876543210'];
  const derive = (kv: Kv) => deriveRecords(kv, 6, { clock: systemClock });

  async function mappedCatalog(): Promise<MemoryKv> {
    const kv = new MemoryKv({ random: seededRandom(1) });
    const labels = ['catalog', 'bucket with a long name', 'holder with a cut name'];
    const records = examples.filter(({ label = '' }) => labels.includes(label));
    await kv.commit({ put: records.flatMap(({ level, record }) => migrateRecord(level, record) ?? []) });
    return kv;
  }

  async function expectComplete(kv: Kv): Promise<void> {
    const bucket = (await findBucket(kv, 'photos')).record;
    expect(bucket.quotaBytes).toBe(100_000);
    // The empty object now counts as 1 KiB and 24 bytes for its key and its metadata.
    expect(await quotaUsage(kv, bucket)).toEqual({ bytes: 5000 + 2000 + 1024 + 24, objects: 3 });
    const counts = await collectRecords(kv, bucketCountCodec, allBucketCounts);
    expect(counts.map(({ buckets }) => buckets)).toEqual([1, 1, 1, 1]);

    const store = (await readRecord(kv, storeCodec, storeKey))?.record;
    const locks = await collectRecords(kv, appLockCodec, allAppLocks);
    expect(locks).toHaveLength(3);
    expect(locks.filter((lock) => isInForce(lock, bucket, store)).map(({ name }) => name)).toEqual(['held']);

    const grants = [
      { id: photos, name: 'photos' },
      { id: unknownBucketId, name: 'deleted' },
    ];
    expect((await collectRecords(kv, edgeCodec, allEdges)).map(({ buckets }) => buckets)).toEqual([grants]);
    const [own, foreign] = await collectRecords(kv, attachmentCodec, allAttachments);
    expect(foreign?.edge?.buckets).toEqual(grants);
    // The site sends its own edge to the others because it differs from the shared record.
    expect(own?.edge?.buckets).not.toEqual(grants);

    // The version with the stamp 9000 is from another site.
    expect(await collectRecords(kv, stampBoundCodec, allStampBounds)).toEqual([{ below: 7001 }]);
    expect((await findBucket(kv, `${'x'.repeat(50)}.unreplicated`)).record.setAsideFrom).toBe(restored);
    const kept = (await kv.range({ ...allKept, limit: 9 })).entries.map(recordBytesOf);
    expect((await collectRecords(kv, tallyCodec, allTallies)).map(({ recordBytes }) => recordBytes)).toEqual(kept);
  }

  test('is complete after one run, and stays so after a second one', async () => {
    const kv = await mappedCatalog();
    for (const _ of [1, 2]) {
      await derive(kv);
      await expectComplete(kv);
    }
  });

  test('is completed by the next run after a crash at any commit', async () => {
    let crashes = 0;
    for (let hasCrashed = true; hasCrashed; crashes++) {
      const kv = await mappedCatalog();
      const crash = new Error('crash');
      const commit = kv.commit.bind(kv);
      let left = crashes;
      kv.commit = (change, options) => (left-- === 0 ? Promise.reject(crash) : commit(change, options));
      hasCrashed = await derive(kv).then(
        () => false,
        (error: unknown) => error === crash || Promise.reject(error),
      );
      left = -1;
      await derive(kv);
      await expectComplete(kv);
    }
    expect(crashes).toBeGreaterThan(10);
  });

  test('counts any number of buckets evenly', async () => {
    const kv = new MemoryKv({ random: seededRandom(1) });
    const { value } = migrate(labelled('bucket of the first release'));
    await kv.commit({ put: Array.from({ length: 35 }, (_, at) => ({ key: bucketKey(`bucket-${at}`), value })) });
    await derive(kv);
    const counts = await collectRecords(kv, bucketCountCodec, allBucketCounts);
    expect(counts.map(({ buckets }) => buckets)).toEqual([3, 3, 3, ...Array(13).fill(2)]);
  });
});
