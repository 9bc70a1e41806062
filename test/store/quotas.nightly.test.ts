/** Quotas with the catalogs of real servers. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, test } from 'vitest';
import { utf8 } from '../../src/base/bytes.ts';
import { seededRandom } from '../../src/base/random.ts';
import { quotaConformance } from '../../src/store/catalog/quotas.conformance.ts';
import { openEtcdKv } from '../../src/store/kv/etcd/etcd-kv.ts';
import { openPostgresKv } from '../../src/store/kv/postgres/postgres-kv.ts';
import { openSqliteKv } from '../../src/store/kv/sqlite/sqlite-kv.ts';
import { type RunningEtcd, startEtcd, whyNoEtcd } from '../../tools/engines/etcd.ts';
import { type LocalPostgres, startLocalPostgres } from '../../tools/engines/local-postgres.ts';
import { whyNoPostgres } from '../../tools/engines/postgres.ts';

let directory: string;
let stores = 0;

beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), 'copyset-quotas-'));
});

afterAll(() => rm(directory, { recursive: true }));

quotaConformance('SQLite', () =>
  openSqliteKv({ path: join(directory, `${++stores}.db`), random: seededRandom(1), synchronous: 'normal' }),
);

const noPostgres = whyNoPostgres();
if (noPostgres !== undefined) test.skip(`PostgreSQL: skipped: ${noPostgres}`);

describe.skipIf(noPostgres !== undefined)('with PostgreSQL', () => {
  let server: LocalPostgres;
  beforeAll(async () => {
    server = await startLocalPostgres({ directory: join(directory, 'postgres'), settings: ['fsync=off'] });
  });
  afterAll(() => server.stop());
  quotaConformance('PostgreSQL', () => openPostgresKv({ url: server.url, schema: `store ${++stores}` }));
});

const noEtcd = whyNoEtcd();
if (noEtcd !== undefined) test.skip(`etcd: skipped: ${noEtcd}`);

describe.skipIf(noEtcd !== undefined)('with etcd', () => {
  let etcd: RunningEtcd;
  beforeAll(async () => {
    etcd = await startEtcd();
  });
  afterAll(() => etcd.stop());
  quotaConformance('etcd', () => openEtcdKv({ endpoints: [etcd.endpoint], prefix: utf8(`store ${++stores}/`) }));
});
