/** The cases about buckets and their settings, keys, roles, locks and the application cache. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { MiB } from '../../src/base/units.ts';
import { S3Client } from '../../test/support/client.ts';
import { writeIamExport } from '../../test/support/iam-export.ts';
import { admin, adminEach, type Case, command, type Group, names, page, python, s3, table } from './case.ts';
import { expireAll, tagging } from './object-cases.ts';
import { each, oneCopy, until } from './store.ts';

function policyOf(bucket: string, statements = 1, more: object = {}): string {
  const allow = { Effect: 'Allow', Action: 's3:GetObject', ...more };
  const Statement = names(statements).map((name) => ({ ...allow, Resource: `arn:aws:s3:::${bucket}/files/${name}*` }));
  return JSON.stringify({ Version: '2012-10-17', Statement });
}

/** Writes a setting of each bucket, and reads it again. */
function setting(feature: string, query: string, document: string | ((bucket: string) => string)): Case {
  return s3(`${feature} for each`, (store, count) =>
    each(count, async (name) => {
      const target = `/b${name}?${query}=`;
      await store.send('PUT', target, typeof document === 'string' ? document : document(`b${name}`));
      await store.send('GET', target);
    }),
  );
}

const cors =
  '<CORSConfiguration><CORSRule><AllowedOrigin>*</AllowedOrigin><AllowedMethod>GET</AllowedMethod></CORSRule>' +
  '</CORSConfiguration>';
const notification =
  '<NotificationConfiguration><QueueConfiguration><Queue>arn:aws:sqs:::webhook/hook</Queue>' +
  '<Event>s3:ObjectCreated:*</Event></QueueConfiguration></NotificationConfiguration>';

let receivedEvents = 0;

/** The receiver does not keep the benchmark alive. */
async function startWebhook(): Promise<string> {
  receivedEvents = 0;
  const server = createServer((request, response) => {
    receivedEvents += 1;
    request.resume().on('end', () => response.end());
  });
  await once(server.listen(0, '127.0.0.1').unref(), 'listening');
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}/`;
}

export const settings: Group = {
  flags: async () => `${oneCopy} --audit-writes on --webhooks hook=${await startWebhook()}`,
  stages: [
    {
      count: 200,
      unit: 'objects',
      prepare: (store) => store.fill('events', 0).then(() => store.send('PUT', '/events?notification=', notification)),
      cases: [
        s3('PutObject with the audit log', (store, count) => store.fill('audited', count)),
        s3('PutObject with events, until all have arrived', async (store, count) => {
          await store.fill('events', count);
          await until(() => receivedEvents >= count);
        }),
      ],
    },
    {
      count: 50,
      unit: 'buckets',
      cases: [
        s3('CreateBucket for each', ({ client }, count) => each(count, (name) => client.createBucket(`b${name}`))),
        setting('bucket tags', 'tagging', tagging),
        setting('CORS rules', 'cors', cors),
        setting('bucket policy', 'policy', (bucket) => policyOf(bucket, 1, { Effect: 'Deny', Principal: '*' })),
        setting('lifecycle rules', 'lifecycle', expireAll),
        s3('ListBuckets', (store) => store.send('GET', '/')),
        command('bucket ls'),
        admin('listBuckets', {}),
        admin('status', {}),
        page('Objects', '/objects', table('Buckets')),
        page("a bucket's settings", '/buckets/b000001/settings', (tab) => tab.getByText('Delete bucket')),
        s3('DeleteBucket for each', (store, count) => each(count, (name) => store.send('DELETE', `/b${name}`))),
      ],
    },
  ],
};

export const access: Group = {
  stages: [
    {
      count: 100,
      unit: 'keys',
      prepare({ folder }, count) {
        const forUsers = (value: object) => Object.fromEntries(names(count).map((name) => [`user${name}`, value]));
        return writeIamExport(`${folder}/iam.zip`, {
          policies: { read: JSON.parse(policyOf('data')) },
          users: forUsers({ secretKey: randomBytes(20).toString('hex'), status: 'enabled' }),
          user_mappings: forUsers({ policy: 'read' }),
        });
      },
      cases: [
        command('key import', 'iam.zip --yes'),
        command('key ls'),
        admin('listKeys', {}),
        page('Access', '/access', table('Access keys')),
        admin('createKey', { name: 'another', policy: policyOf('data') }),
        command('key set', 'user000001 --max-requests 100'),
        command('key rm', 'user000001 --yes'),
      ],
    },
    {
      count: 20,
      unit: 'roles',
      cases: [
        adminEach('createRole', (client, name) =>
          client.createRole({ name, policy: policyOf('data'), accessKeys: ['user000002'] }),
        ),
        command('role ls'),
        adminEach('removeRole', (client, name) => client.removeRole({ name })),
      ],
    },
    {
      count: 10,
      unit: 'statements',
      prepare: (store, count) => store.fill('data', count),
      cases: [
        s3('1,000 GETs under a policy', async (store, count) => {
          const key = await store.admin.createKey({ name: 'narrow', policy: policyOf('data', count) });
          using client = new S3Client({ ...store.ready, ...key });
          const last = `files/${names(count).at(-1)}`;
          await each(1000, async () => assert(await client.get('data', last)));
        }),
      ],
    },
    {
      count: 10,
      unit: 'locks',
      cases: [python('lock for each', 'for at in range(count):\n with copyset.lock(f"s3://data/python/{at}"): pass')],
    },
    {
      count: 50,
      unit: 'locks',
      cases: [
        s3('AcquireCopysetLock for each', (store, count) =>
          each(count, (name) => store.send('POST', `/data/${name}?copyset-lock=&holder=${name}&ttl=60`)),
        ),
        s3('ListCopysetLocks', (store) => store.send('GET', '/data?copyset-locks=')),
        command('lock ls', 's3://data'),
        command('lock', 's3://data/another true'),
      ],
    },
    {
      count: 1,
      unit: 'MiB',
      prepare: (store, count) => store.write('value', randomBytes(count * MiB)),
      cases: [
        command('cache set', 'data/cache/value value'),
        command('cache get', 'data/cache/value'),
        python('Cache.get and set', 'cache = copyset.Cache("s3://data/cache/")\ncache.set("copy", cache.get("value"))'),
      ],
    },
  ],
};
