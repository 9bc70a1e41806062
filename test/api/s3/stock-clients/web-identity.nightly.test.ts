/** Stock clients assume roles, with nothing but their standard settings. */
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { TestSite } from '../../../support/joined-sites.ts';
import { podSubject, TestProvider } from '../../../support/openid-provider.ts';
import { policy } from '../../admin/remote-store.ts';
import { awsEnvironment, pythonTool, run } from './python-tool.ts';
import { describeClient } from './support/presence.ts';

const running = new AsyncDisposableStack();
let site: TestSite;
let provider: TestProvider;
let arn: string;

beforeAll(async () => {
  provider = running.use(await TestProvider.start());
  site = running.use(await TestSite.start('a'));
  const trust = { issuer: provider.issuer, ca: provider.ca, audiences: ['copyset'], subjects: [podSubject] };
  ({ arn } = await site.admin.createRole({ name: 'trainer', policy: policy({ Action: 's3:*' }), ...trust }));
});
afterAll(() => running.disposeAsync());

async function podEnvironment(claims = {}): Promise<NodeJS.ProcessEnv> {
  const path = join(site.directory, '..', 'token');
  await writeFile(path, await provider.podToken(claims));
  return {
    HOME: '/nonexistent',
    AWS_WEB_IDENTITY_TOKEN_FILE: path,
    AWS_ROLE_ARN: arn,
    AWS_ENDPOINT_URL: site.server.endpoint,
  };
}

describeClient('boto3', await pythonTool('boto3'), ({ python }) => {
  test('needs only a token file, a role and the endpoint', async () => {
    const script = fileURLToPath(new URL('./programs/boto3_web_identity.py', import.meta.url));
    const out = expect.stringMatching(/^weights\narn:aws:sts::\d{12}:assumed-role\/trainer\/botocore-session/);
    expect(await run(python, [script], await podEnvironment())).toEqual({ code: 0, out, err: '' });
    expect((await run(python, [script], await podEnvironment({ exp: 1 }))).err).toContain('(ExpiredTokenException)');
  });
});

describeClient('awscli', await pythonTool('awscli'), ({ python }) => {
  test('assumes a role with a token file and with an access key', async () => {
    const aws = async (command: string, environment: NodeJS.ProcessEnv) => {
      const { out, err } = await run(python, ['-m', 'awscli', 'sts', ...command.split(' ')], environment);
      expect(err).toBe('');
      return JSON.parse(out) as object;
    };
    const Arn = expect.stringContaining(':assumed-role/trainer/');
    expect(await aws('get-caller-identity --region us-east-1', await podEnvironment())).toMatchObject({ Arn });
    const withKey = awsEnvironment({ endpoint: site.server.endpoint, ...site.server.credentials });
    const assumed = await aws(`assume-role --role-arn ${arn} --role-session-name cli`, withKey);
    expect(assumed).toMatchObject({ AssumedRoleUser: { Arn }, Credentials: { SessionToken: expect.any(String) } });
  });
});
