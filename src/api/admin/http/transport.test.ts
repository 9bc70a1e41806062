import { mkdir, mkdtemp, rm, stat } from 'node:fs/promises';
import { request } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { CopysetError } from '../../../base/errors.ts';
import { silentAudit } from '../../../base/observe/audit.ts';
import { silentLog } from '../../../base/observe/log.ts';
import { seeChangelog } from '../../../base/text/spelling.ts';
import { connectAdmin } from '../../../clients/admin/client.ts';
import type { BackupService } from '../../../contracts/admin/backup-service.ts';
import { operator } from '../../../contracts/admin/caller.ts';
import type { AdminService, JobProgress, StoreStatus } from '../../../contracts/admin/contract.ts';
import type { EdgeService } from '../../../contracts/admin/edge-service.ts';
import type { ForkService } from '../../../contracts/admin/fork-service.ts';
import type { GroupService } from '../../../contracts/admin/group-service.ts';
import type { LocalityService } from '../../../contracts/admin/locality-service.ts';
import type { NodeService } from '../../../contracts/admin/node-service.ts';
import type { ReplicationService } from '../../../contracts/admin/replication-service.ts';
import type { TargetService } from '../../../contracts/admin/target-service.ts';
import { type AdminServer, startAdmin } from './server.ts';

const status = { storeId: 'a', state: 'serving', problems: [] } as unknown as StoreStatus;
const lost = { bucket: 'b', key: 'a\u2028b\u2029c', versionId: 'null', bytes: 1 };
const progress = (done: number): JobProgress => ({
  id: 'j',
  kind: 'scrub',
  state: done === 2 ? 'done' : 'running',
  unit: 'blocks',
  done,
  total: 2,
  startedAtMs: 0,
});

/** What the far end of the wire does, and what it was told. */
type FarEnd = { readonly service: AdminService; readonly calls: unknown[]; readonly hungUp: Promise<void> };

function farEnd(): FarEnd {
  const calls: unknown[] = [];
  const { promise: hungUp, resolve } = Promise.withResolvers<void>();
  async function* jobs(input: unknown): AsyncGenerator<JobProgress> {
    calls.push(input);
    yield* [progress(1), progress(2)];
  }
  const refuse = async () => {
    throw new CopysetError('not_found', 'there is no such bucket');
  };
  const service: AdminService = {
    ...({} as EdgeService & LocalityService & NodeService & GroupService & ReplicationService & TargetService),
    ...({} as BackupService & ForkService),
    status: async () => status,
    addVolume: async (input) => {
      calls.push(input);
      throw new CopysetError('volume.foreign', 'another store', { details: { path: '/x' } });
    },
    setVolume: refuse,
    reweightVolumes: refuse,
    drainVolume: jobs,
    retireVolume: jobs,
    replaceVolume: jobs,
    forgetVolume: jobs,
    healVolume: jobs,
    scrub: jobs,
    followJob: async function* (_, { signal } = {}) {
      signal?.addEventListener('abort', () => resolve());
      yield progress(1);
      await hungUp;
    },
    cachedObject: refuse,
    acceptOldCatalog: async () => ({ wasOld: false }),
    rewrapKeys: async function* () {},
    listConflicts: async function* () {},
    measureSharing: async () => ({ objects: 0, bytes: 0, distinctBytes: 0, isEstimate: false, isAll: true }),
    explainLifecycle: async function* () {},
    lostObjects: async function* () {
      yield lost;
    },
    objectLocations: async function* () {
      yield* [];
      throw new CopysetError('not_found', 'no such object');
    },
    verifyObject: () => {
      throw new CopysetError('busy', 'too many');
    },
    createKey: refuse,
    createRole: refuse,
    listRoles: refuse,
    setRole: refuse,
    removeRole: refuse,
    traffic: refuse,
    createConsoleLink: refuse,
    confirmDate: refuse,
    takeVolumes: refuse,
    listKeys: refuse,
    setKey: refuse,
    replaceRootKey: refuse,
    removeKey: refuse,
    createBucket: refuse,
    listBuckets: async () => [],
    setBucket: refuse,
    placeBucket: jobs,
    setQuota: refuse,
    listHubNamespaces: refuse,
    setHubNamespaces: refuse,
    removeBucket: refuse,
    verifyCatalog: jobs,
    rebuildCatalog: async function* () {
      yield progress(1);
      throw new CopysetError('journal.missing', 'two volumes are needed', { details: { volumes: ['b', 'c'] } });
    },
  };
  return { service, calls, hungUp };
}

let folder: string;
let far: FarEnd;
let server: AdminServer;

async function start(directory: string, host = '127.0.0.1'): Promise<void> {
  await mkdir(directory, { recursive: true });
  server = await startAdmin({
    audit: silentAudit,
    gate: () => operator,
    service: far.service,
    directory,
    listen: { host, port: 0 },
    log: silentLog,
  });
}

beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), 'copyset-admin-'));
  far = farEnd();
  await start(folder);
});

afterEach(async () => {
  await server.close();
  await rm(folder, { recursive: true });
});

async function get(path: string): Promise<{ status: number; text: string }> {
  const url = new URL(path, server.url);
  const response = await new Promise<import('node:http').IncomingMessage>((resolve, reject) => {
    request(url, { agent: false }, resolve).on('error', reject).end();
  });
  return { status: response.statusCode ?? 0, text: (await response.toArray()).join('') };
}

describe('over the socket', () => {
  test('transfers input and result', async () => {
    await expect(connectAdmin(folder).status({})).resolves.toEqual(status);
    await Array.fromAsync(connectAdmin(folder).drainVolume({ volume: 'a' }));
    expect(far.calls).toEqual([{ volume: 'a' }]);
  });

  test('transfers a complete stream', async () => {
    await expect(Array.fromAsync(connectAdmin(folder).scrub({}))).resolves.toEqual([progress(1), progress(2)]);
  });

  test('a key with Unicode line separators does not break a stream', async () => {
    await expect(Array.fromAsync(connectAdmin(folder).lostObjects({}))).resolves.toEqual([lost]);
  });

  test('an error keeps its code, message and details', async () => {
    const adding = connectAdmin(folder).addVolume({ path: '/x', weight: 2 });
    await expect(adding).rejects.toMatchObject({
      code: 'volume.foreign',
      message: 'another store',
      details: { path: '/x' },
    });
    expect(far.calls).toEqual([{ path: '/x', weight: 2 }]);
  });

  test('an error ends a stream: at the call, before its first value, and after some values', async () => {
    const client = connectAdmin(folder);
    const object = { bucket: 'b', key: 'k' };
    await expect(Array.fromAsync(client.objectLocations(object))).rejects.toMatchObject({ code: 'not_found' });
    await expect(Array.fromAsync(client.verifyObject(object))).rejects.toMatchObject({ code: 'busy' });
    const seen: JobProgress[] = [];
    const rebuilding = async () => {
      for await (const each of client.rebuildCatalog({})) seen.push(each);
    };
    await expect(rebuilding()).rejects.toMatchObject({ code: 'journal.missing', details: { volumes: ['b', 'c'] } });
    expect(seen).toEqual([progress(1)]);
  });

  test('the server notices when a client stops reading', async () => {
    for await (const each of connectAdmin(folder).followJob({ job: 'j' })) {
      expect(each).toEqual(progress(1));
      break;
    }
    await far.hungUp;
  });

  test('a call can be aborted', async () => {
    const controller = new AbortController();
    const following = async () => {
      for await (const _ of connectAdmin(folder).followJob({ job: 'j' }, controller)) controller.abort();
    };
    await expect(following()).rejects.toMatchObject({ code: 'request.aborted' });
  });

  test('a stream fails if the server stops', async () => {
    const following = async () => {
      for await (const _ of connectAdmin(folder).followJob({ job: 'j' })) await server.close();
    };
    await expect(following()).rejects.toMatchObject({ code: 'closed' });
    await expect(connectAdmin(folder).status({})).rejects.toMatchObject({ code: 'not_serving' });
    await start(folder);
  });

  test.each([
    [{}, 'The field volume is missing'],
    [{ volume: 1 }, 'The value of volume must be of type string'],
    [{ volume: 'a', hurry: true }, `Unknown field "hurry". ${seeChangelog}`],
    [[], 'drainVolume: the input must be an object'],
  ])('the input %j is refused', async (input, message) => {
    const draining = connectAdmin(folder).drainVolume(input as { volume: string });
    await expect(Array.fromAsync(draining)).rejects.toMatchObject({ code: 'request.invalid', message });
  });

  test('an endless input is rejected', async () => {
    const draining = connectAdmin(folder).drainVolume({ volume: 'a'.repeat(100_000) });
    await expect(Array.fromAsync(draining)).rejects.toMatchObject({ code: 'request.too_large' });
  });

  test('only the owner can open the socket, and a socket left by a crash is replaced', async () => {
    expect((await stat(server.socketPath)).mode & 0o777).toBe(0o600);
    const crashed = server;
    await start(folder);
    await expect(connectAdmin(folder).status({})).resolves.toEqual(status);
    await crashed.close();
  });

  test('the path of the data directory can be long', async () => {
    await server.close();
    const deep = join(folder, 'x'.repeat(100), 'y'.repeat(100));
    await start(deep);
    await expect(connectAdmin(deep).status({})).resolves.toEqual(status);
    expect((await stat(join(deep, 'admin.sock'))).isSocket()).toBe(true);
  });

  test('the error says what to do if no server is running', async () => {
    await expect(connectAdmin(join(folder, 'other')).status({})).rejects.toMatchObject({
      code: 'not_serving',
      hint: expect.stringContaining('copyset dev') as unknown,
    });
  });
});

describe('over TCP', () => {
  test('rejects other methods and paths', async () => {
    expect((await get('/v1/scrub')).status).toBe(400);
    expect((await get('/')).status).toBe(404);
    expect((await get('/v1/constructor')).status).toBe(404);
    expect((await get('/v1/removeBackups')).text).toContain(seeChangelog);
    expect(far.calls).toEqual([]);
  });

  test('the error for a port in use names the port', async () => {
    const port = Number(new URL(server.url).port);
    const again = startAdmin({
      audit: silentAudit,
      gate: () => operator,
      service: far.service,
      directory: folder,
      listen: { host: '127.0.0.1', port },
      log: silentLog,
    });
    await expect(again).rejects.toMatchObject({
      code: 'request.invalid',
      message: expect.stringContaining(`:${port}`) as unknown,
    });
  });
});
