/** Ids and secrets as MinIO allows them work wherever a request names its key. */
import { createHmac } from 'node:crypto';
import { GetObjectCommand, S3 } from '@aws-sdk/client-s3';
import { getSignedUrl } from '@aws-sdk/s3-request-presigner';
import { expect, test } from 'vitest';
import { startServer } from '../../../src/server/library/index.ts';
import '../../../src/server/start.ts';
import { runCommand } from '../../support/run-command.ts';
import { HttpBrowser } from '../console/http-browser.ts';
import { signForm, submit } from './forms/forms.ts';

test.for([
  { accessKeyId: 'minioadmin', secretAccessKey: 'password' },
  { accessKeyId: "/j.müller@a b/c=d+e%41&$('", secretAccessKey: 'pä "ss\\' },
])('the id $accessKeyId signs requests, and is named in the audit log', async (key) => {
  const { accessKeyId, secretAccessKey } = key;
  const audit: { who: string; action: string }[] = [];
  await using server = await startServer({
    rootAccessKeyId: accessKeyId,
    rootSecretKey: secretAccessKey,
    auditWrites: 'on',
    onLog: (line) => line.includes('"kind":"audit"') && audit.push(JSON.parse(line)),
  });
  const { endpoint } = server;
  const connect = (credentials: typeof key) =>
    new S3({ endpoint, region: 'us-east-1', forcePathStyle: true, credentials: { ...credentials } });
  const admin = (await server.admin.status()).admin as string;
  const variables = { AWS_ACCESS_KEY_ID: accessKeyId, AWS_SECRET_ACCESS_KEY: secretAccessKey };
  expect(await runCommand(['bucket', 'create', 'bucket', '--admin-url', admin], variables)).toMatchObject({ code: 0 });
  expect(await runCommand(['ls', '--endpoint', endpoint], variables)).toMatchObject({ last: { name: 'bucket' } });

  const object = { Bucket: 'bucket', Key: 'key' };
  const useAll = async (credentials: typeof key) => {
    const client = connect(credentials);
    const signature = createHmac('sha1', credentials.secretAccessKey).update('GET\n\n\n4000000000\n/bucket/key');
    const query = `AWSAccessKeyId=${encodeURIComponent(accessKeyId)}&Expires=4000000000`;
    const statuses = [
      (await client.putObject({ ...object, Body: 'a' }).catch((error) => error)).$metadata.httpStatusCode,
      (await fetch(await getSignedUrl(client, new GetObjectCommand(object)))).status,
      (await fetch(`${endpoint}/bucket/key?${query}&Signature=${encodeURIComponent(signature.digest('base64'))}`))
        .status,
      Number.parseInt((await submit(await signForm(client))).outcome, 10),
    ];
    client.destroy();
    return statuses;
  };
  expect(await useAll(key)).toEqual([200, 200, 200, 204]);
  expect(await useAll({ accessKeyId, secretAccessKey: 'a wrong one' })).toEqual([403, 403, 403, 403]);
  await expect.poll(() => audit.filter(({ action }) => action.endsWith('Object')).length).toBe(6);
  expect(new Set(audit.filter(({ action }) => action.endsWith('Object')).map(({ who }) => who))).toEqual(
    new Set([accessKeyId]),
  );

  const link = (await server.admin.createConsoleLink({})).url.replace(/.*#link=/, '');
  expect(await new HttpBrowser(admin).json('/session', { link })).toMatchObject({ name: 'root' });
  expect((await (await HttpBrowser.signedIn(admin, key)).s3('GET', '/bucket/key')).status).toBe(200);
});

test.for(['ab', 'a,b', ' abc', 'a\nb', 'a'.repeat(129), 'anonymous', 'role:admin', 'EDGE0123456789ABCDEF'])(
  'the id %j is refused',
  async (rootAccessKeyId) => {
    await expect(startServer({ rootAccessKeyId, rootSecretKey: 'password' })).rejects.toThrow('an id has 3 to 128');
  },
);
