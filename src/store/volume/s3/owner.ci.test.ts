import { afterAll, beforeAll, beforeEach, describe, expect, test, vi } from 'vitest';
import { withoutConditions } from '../../../../test/support/heedless-s3.ts';
import { startTestS3Api, type TestS3Api, testKey } from '../../../../test/support/s3-api.ts';
import { utf8 } from '../../../base/bytes.ts';
import { systemClock } from '../../../base/clock.ts';
import { seededRandom, systemRandom } from '../../../base/random.ts';
import type { S3Client } from '../../../clients/s3/client.ts';
import { openS3Client } from '../../../clients/s3/open-s3-client.ts';
import type { RunId, StoreId } from '../../../contracts/storage/ids.ts';
import { encodeLine } from '../identity.ts';
import { createS3Volume, openS3Volume, type S3Volume } from './open-s3-volume.ts';
import { placeVolume } from './place.ts';

const storeId = '00000000000000aa' as StoreId;
const leaseTtlMs = 900;
const patience = { timeout: 20_000, interval: 50 };
const ownerKind = { format: 'copyset-volume-s3-owner', version: 1 };
const stranger = { holder: '1111111111111111', renewal: 1, renewedAtMs: 0, leaseTtlMs };

let s3Api: TestS3Api;

beforeAll(async () => {
  s3Api = await startTestS3Api();
});
afterAll(() => s3Api.server.abort());

function newClient(): S3Client {
  const endpoint = `http://127.0.0.1:${s3Api.server.address.port}`;
  return openS3Client({ endpoint, credentials: testKey, clock: systemClock, random: seededRandom(1) });
}

let folders = 0;

describe.each([
  ['ignores conditions', false, () => withoutConditions(newClient())],
  ['obeys conditions', true, newClient],
])('the owner of a volume at an endpoint that %s', (_, conditionalPut, client) => {
  const other = newOther();
  let folder: string;

  beforeEach(async () => {
    folder = `owned/${++folders}`;
    const place = placeVolume(client(), 'bucket', folder);
    await createS3Volume({ place, storeId, clock: systemClock, random: systemRandom });
    place.client.close();
  });

  function open(run?: string): Promise<S3Volume> {
    const place = placeVolume(client(), 'bucket', folder);
    const options = { capacityBytes: 2 ** 40, clock: systemClock, random: systemRandom, limits: { leaseTtlMs } };
    return openS3Volume({ place, storeId, run: run as RunId | undefined, ...options });
  }

  function ownerPath() {
    return { bucket: 'bucket', key: `${folder}/owner.json` };
  }

  async function ownerText(): Promise<string> {
    return Buffer.from(await other().getBytes(ownerPath(), { maxBytes: 4096 })).toString();
  }

  async function elapsedMs(work: () => Promise<unknown>): Promise<number> {
    const startedMs = systemClock.monotonicMs();
    await work();
    return systemClock.monotonicMs() - startedMs;
  }

  test('excludes others while it renews its lease, until it closes', async () => {
    const volume = await open();
    expect(volume.target).toMatchObject({ conditionalPut });
    await expect(open()).rejects.toMatchObject({ code: 'volume.locked' });
    await volume.check();
    await volume.close();
    const next = await open();
    await next.close();
  });

  test('that died blocks others until its lease expires', async () => {
    const record = { ...stranger, renewedAtMs: Math.floor(systemClock.wallMs()) };
    await other().put(ownerPath(), encodeLine(ownerKind, record));
    let volume: S3Volume | undefined;
    const tookMs = await elapsedMs(async () => {
      volume = await open();
    });
    expect(tookMs).toBeGreaterThanOrEqual(leaseTtlMs);
    await volume?.close();
  });

  test('that certainly crashed only blocks others until its last requests have ended', async () => {
    const leaseMs = 6_000;
    const record = { ...stranger, renewedAtMs: Math.floor(systemClock.wallMs()), leaseTtlMs: leaseMs, run: 'a' };
    await other().put(ownerPath(), encodeLine(ownerKind, record));
    let volume: S3Volume | undefined;
    const tookMs = await elapsedMs(async () => {
      volume = await open('a');
    });
    expect(tookMs).toBeGreaterThanOrEqual(leaseMs / 4);
    expect(tookMs).toBeLessThan(leaseMs);
    expect(await ownerText()).toContain('"run":"a"');
    await volume?.close();
  });

  test.each([
    ['another run', 'b'],
    ['no run', undefined],
  ])('that belongs to a run blocks servers of %s until its lease expires', async (__, run) => {
    const record = { ...stranger, renewedAtMs: Math.floor(systemClock.wallMs()), run: 'a' };
    await other().put(ownerPath(), encodeLine(ownerKind, record));
    let volume: S3Volume | undefined;
    const tookMs = await elapsedMs(async () => {
      volume = await open(run);
    });
    expect(tookMs).toBeGreaterThanOrEqual(leaseTtlMs);
    await volume?.close();
  });

  test.each([
    ['that has long been gone', encodeLine(ownerKind, { ...stranger, leaseTtlMs: 3_600_000 })],
    ['that cannot be read', utf8('{"format":"copyset-volume-s3-owner","version":1}\n')],
  ])('%s is not waited for', async (__, bytes) => {
    await other().put(ownerPath(), bytes);
    await (await open()).close();
  });

  test('with a newer format is not replaced', async () => {
    const bytes = encodeLine({ ...ownerKind, version: 2 }, { holder: 'x' });
    await other().put(ownerPath(), bytes);
    await expect(open()).rejects.toMatchObject({ code: 'format.unknown_version' });
  });

  test('waiting for an owner can be aborted', async () => {
    const record = { ...stranger, renewedAtMs: Math.floor(systemClock.wallMs()), leaseTtlMs: 3_600_000 };
    await other().put(ownerPath(), encodeLine(ownerKind, record));
    const place = placeVolume(client(), 'bucket', folder);
    const options = { capacityBytes: 1, clock: systemClock, random: systemRandom };
    const opening = openS3Volume({ place, storeId, ...options }, { signal: AbortSignal.timeout(200) });
    await expect(opening).rejects.toMatchObject({ code: 'request.aborted' });
  });

  test('that was replaced notices it, stops, and does not disturb the new owner', async () => {
    const volume = await open();
    const record = encodeLine(ownerKind, { ...stranger, renewedAtMs: Math.floor(systemClock.wallMs()) });
    await other().put(ownerPath(), record);
    const isOut = () => expect(volume.check()).rejects.toMatchObject({ code: 'volume.locked' });
    await vi.waitFor(isOut, patience);
    await expect(volume.list({ limit: 1 })).rejects.toMatchObject({ code: 'volume.locked' });
    await volume.close();
    expect(await ownerText()).toContain(stranger.holder);
  });

  test('creates its object again if it was deleted', async () => {
    const volume = await open();
    await other().delete(ownerPath());
    await vi.waitFor(async () => expect(await ownerText()).toContain('copyset-volume-s3-owner'), patience);
    await volume.check();
    await volume.close();
  });

  test('is a single one if several open concurrently', async () => {
    const outcomes = await Promise.allSettled([open(), open(), open()]);
    const opened = outcomes.flatMap((outcome) => (outcome.status === 'fulfilled' ? [outcome.value] : []));
    await vi.waitFor(async () => {
      const serving = await Promise.allSettled(opened.map((volume) => volume.check()));
      expect(serving.filter(({ status }) => status === 'fulfilled')).toHaveLength(1);
    }, patience);
    if (conditionalPut) expect(opened).toHaveLength(1);
    await Promise.all(opened.map((volume) => volume.close()));
  });
});

/** Makes the client of another program that writes to the same bucket as the volumes. */
function newOther(): () => S3Client {
  let client: S3Client | undefined;
  afterAll(() => client?.close());
  return () => {
    client ??= newClient();
    return client;
  };
}
