/** Requests that are cheap to send and would be costly to serve. */
import { expect, test, vi } from 'vitest';
import { errorCode, startTestS3Api, type TestS3Api } from '../../../test/support/s3-api.ts';
import { afterIteration } from '../../base/clock.ts';
import { shareOf } from '../../base/teams/fair-shares.ts';
import { KiB } from '../../base/units.ts';
import { StepBudget } from '../../contracts/policy/step-budget.ts';

const objects = { Action: 's3:*', Resource: 'arn:aws:s3:::bucket/*' };
/** With `slowHeaders`, each pattern takes a million steps. */
const slowCondition = (patterns: number) => ({
  StringLike: { 'aws:Referer': Array(patterns).fill(`*\${aws:UserAgent}b`) },
});
const slowHeaders = [
  ['user-agent', 'a'.repeat(1000)],
  ['referer', 'a'.repeat(2000)],
] as const;

async function putPolicy(s3: TestS3Api, ...statements: readonly object[]) {
  const Statement = statements.map((each) => ({ Principal: '*', ...objects, ...each }));
  expect((await s3.put('/bucket?policy', JSON.stringify({ Version: '2012-10-17', Statement }))).status).toBe(204);
}

async function askWithoutKey(
  s3: TestS3Api,
  method: string,
  headers: readonly (readonly [string, string])[],
  body = '',
) {
  const connection = await s3.connect();
  const target = method === 'POST' ? '/bucket' : '/bucket/key';
  connection.sendHead(method, target, [['host', 'test'], ['content-length', String(body.length)], ...headers]);
  connection.send(body);
  const response = await connection.receive();
  return { status: response.status, text: response.body.toString() };
}

const deletion = (keys: readonly string[]) =>
  `<Delete>${keys.map((key) => `<Object><Key>${key}</Key></Object>`).join('')}</Delete>`;

test('a Deny in a bucket policy that takes too long refuses the request', async () => {
  await using s3 = await startTestS3Api();
  await s3.put('/bucket/key', 'public');
  await putPolicy(s3, { Effect: 'Allow' }, { Effect: 'Deny', Condition: slowCondition(10) });
  expect((await askWithoutKey(s3, 'GET', slowHeaders)).text).toMatch(/AccessDenied.*takes too long/);
  expect(await askWithoutKey(s3, 'GET', [])).toEqual({ status: 200, text: 'public' });
});

test('the policies of a bucket, a key and its parent share one budget for all objects of a request', async () => {
  await using s3 = await startTestS3Api();
  const statements = [{ Effect: 'Allow' }, { Effect: 'Deny', Condition: slowCondition(1) }];
  const ofKey = statements.map((each) => ({ ...objects, ...each }));
  const key = await s3.createKey('child', ofKey, await s3.createKey('parent', ofKey));
  await putPolicy(s3, ...statements);
  const body = deletion(['a', 'b', 'c']);
  const { text } = await s3.ask({ method: 'POST', target: '/bucket?delete', headers: slowHeaders, body, key });
  expect([text.match(/<Deleted>/g)?.length, text.match(/takes too long/g)?.length]).toEqual([1, 2]);
});

test('the concurrent deletes of a request let other requests run', async () => {
  await using s3 = await startTestS3Api();
  const Condition = { IpAddress: { 's3:VersionId': Array(400).fill('::') } };
  await putPolicy(s3, { Effect: 'Deny', Condition });
  const key = await s3.createKey('deleter', [{ ...objects, Effect: 'Allow' }]);
  const versions = Array.from({ length: 100 }, (_, at) => `<Key>k</Key><VersionId>::${at + 1}</VersionId>`);
  const body = `<Delete>${versions.map((each) => `<Object>${each}</Object>`).join('')}</Delete>`;
  using spend = vi.spyOn(StepBudget.prototype, 'spend');
  const iterations: number[] = [];
  // Time passes only by spending, at a millisecond for 100,000 steps.
  const sinceMs = performance.now();
  const spent = () =>
    (spend.mock.contexts.at(-1) as StepBudget | undefined)?.spent ?? iterations.reduce((sum, steps) => sum + steps, 0);
  using _ = vi.spyOn(performance, 'now').mockImplementation(() => sinceMs + spent() / 100_000);
  let isRunning = true;
  const count = () => {
    iterations.push(spend.mock.calls.reduce((sum, [steps]) => sum + steps, 0));
    spend.mockClear();
    if (isRunning) afterIteration(count);
  };
  count();
  await s3.ask({ method: 'POST', target: '/bucket?delete', body, key }).finally(() => {
    isRunning = false;
  });
  count();
  expect(iterations.reduce((sum, steps) => sum + steps)).toBeGreaterThan(8_000_000);
  expect(iterations.reduce((most, steps) => Math.max(most, steps))).toBeLessThan(1_600_000);
});

test('the largest ordinary policy has enough steps for 1,000 long keys', async () => {
  await using s3 = await startTestS3Api();
  const Resource = Array.from({ length: 400 }, (_, at) => `arn:aws:s3:::bucket/projects/team-${at}/*`);
  const key = await s3.createKey('wide', [{ Effect: 'Allow', Action: 's3:DeleteObject', Resource }]);
  const body = deletion(Array.from({ length: 1000 }, (_, at) => `projects/team-399/${'x'.repeat(900)}${at}`));
  const { text } = await s3.ask({ method: 'POST', target: '/bucket?delete', body, key });
  expect(text.match(/<Deleted>/g)?.length).toBe(1000);
});

test('two policies of the largest size with wildcards and addresses have enough steps for 1,000 keys', async () => {
  await using s3 = await startTestS3Api();
  const projects = (count: number) => Array.from({ length: count }, (_, at) => `arn:aws:s3:::bucket/*/project-${at}/*`);
  const key = await s3.createKey('team', [{ Effect: 'Allow', Action: 's3:*', Resource: projects(500).toReversed() }]);
  const blocked = Array.from({ length: 500 }, (_, at) => `10.${at >> 8}.${at & 255}.0/24`);
  await putPolicy(
    s3,
    { Effect: 'Deny', Resource: undefined, NotResource: projects(280) },
    { Effect: 'Deny', Condition: { IpAddress: { 'aws:SourceIp': blocked } } },
  );
  const folder = 'events/year=2026/month=12/day=28';
  const name = (at: number) =>
    `warehouse/project-${at % 280}/${folder}/part-${at}-3f1c9a52-7b1e-4c55-9d0a-5e6f7a8b9c0d.c000.snappy.parquet`;
  const body = deletion(Array.from({ length: 1000 }, (_, at) => name(at)));
  const { text } = await s3.ask({ method: 'POST', target: '/bucket?delete', body, key });
  expect(text.match(/<Deleted>/g)?.length).toBe(1000);
});

test('a deeply nested policy, and XML with very many attributes, are refused as malformed', async () => {
  await using s3 = await startTestS3Api();
  const statement = { Effect: 'Allow', Principal: '*', ...objects, Condition: { StringLike: { 'aws:Referer': 0 } } };
  const policy = JSON.stringify({ Statement: statement }).replace(':0', `:${'['.repeat(9000)}${']'.repeat(9000)}`);
  expect((await s3.put('/bucket?policy', policy)).text).toContain('levels are nested');
  const attributes = Array.from({ length: 100_001 }, (_, at) => ` a${at}=""`).join('');
  expect(errorCode(await s3.post('/bucket?delete', deletion(['a']).replace('>', `${attributes}>`)))).toBe(
    'MalformedXML',
  );
});

test('a preflight request cannot name thousands of headers', async () => {
  await using s3 = await startTestS3Api();
  const rule = '<AllowedOrigin>*</AllowedOrigin><AllowedMethod>GET</AllowedMethod><AllowedHeader>*</AllowedHeader>';
  await s3.put('/bucket?cors', `<CORSConfiguration><CORSRule>${rule}</CORSRule></CORSConfiguration>`);
  const ask = (names: number) =>
    askWithoutKey(s3, 'OPTIONS', [
      ['origin', 'https://example.com'],
      ['access-control-request-method', 'GET'],
      ['access-control-request-headers', Array(names).fill('a').join()],
    ]);
  expect([(await ask(128)).status, (await ask(129)).status]).toEqual([200, 400]);
});

test('the name of a file cannot multiply the fields of a form', async () => {
  await using s3 = await startTestS3Api();
  const part = (disposition: string, value: string) =>
    `--b\r\nContent-Disposition: form-data; ${disposition}\r\n\r\n${value}\r\n`;
  const fields = part('name="key"', 'a') + part('name="x-amz-meta-a"', `\${filename}`.repeat(1000));
  const body = `${fields}${part(`name="file"; filename="${'f'.repeat(KiB)}"`, '')}--b--`;
  const reply = await askWithoutKey(s3, 'POST', [['content-type', 'multipart/form-data; boundary=b']], body);
  expect(errorCode(reply)).toBe('MaxPostPreDataLengthExceededError');
});

/** The reply repeats this key, and escapes each quote to six bytes. */
const longKey = '"'.repeat(1500);

/** Occupies the root key's memory for replies until the server stops. */
async function leaveLargeReplyUnread(s3: TestS3Api): Promise<void> {
  const ask = { method: 'POST', target: '/bucket?delete', body: deletion(Array(1000).fill(longKey)) };
  const notReading = await s3.connect();
  notReading.pause();
  notReading.sendHead(ask.method, ask.target, s3.sign(ask).headers);
  notReading.send(ask.body);
}

test('the reply to a write counts against the memory of a client that does not read it', async () => {
  await using s3 = await startTestS3Api({ limits: { heldResponseBytes: KiB, maxResponseWaitMs: 50 } });
  await leaveLargeReplyUnread(s3);
  const second = async () => errorCode(await s3.post('/bucket?delete', deletion(Array(14).fill(longKey))));
  await expect.poll(second, { timeout: 20_000 }).toBe('SlowDown');
});

test('without a key, the addresses of one IPv6 network count as one client', () => {
  const shares = (...addresses: string[]) =>
    new Set(addresses.map((address) => shareOf({ team: 'anonymous', address }))).size;
  expect(shares('2001:db8::1', '2001:db8:0:0:1:2:3:4', '2001:DB8::ffff:0:0:1')).toBe(1);
  expect(shares('2001:db8::1', '2001:db8:0:1::1', '192.0.2.1', '::ffff:192.0.2.1', '::ffff:192.0.2.2')).toBe(4);
});

test('a long error for which there is no memory is replaced by SlowDown, not by a closed connection', async () => {
  await using s3 = await startTestS3Api({ limits: { heldResponseBytes: KiB, maxResponseWaitMs: 50 } });
  await leaveLargeReplyUnread(s3);
  // The error repeats the unknown action.
  const Statement = { Effect: 'Allow', Principal: '*', ...objects, Action: '&'.repeat(19 * KiB) };
  const policy = JSON.stringify({ Statement });
  const longError = async () => errorCode(await s3.put('/bucket?policy', policy));
  await expect.poll(longError, { timeout: 20_000 }).toBe('SlowDown');
});
