/** Stock clients over TLS, before and after the certificate is renewed. */
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { systemClock } from '../../../../src/base/clock.ts';
import { startDev } from '../../../support/dev-process.ts';
import { renewedCertificate, testCertificate } from '../../../support/test-certificate.ts';
import { awsEnvironment, pythonTool, run } from './python-tool.ts';
import { describeClient, findProgram, output } from './support/presence.ts';

const [awscli, boto3, curl] = [await pythonTool('awscli'), await pythonTool('boto3'), findProgram('curl')];
const tools =
  'missing' in awscli
    ? awscli
    : 'missing' in boto3
      ? boto3
      : 'missing' in curl
        ? curl
        : { aws: awscli.python, python: boto3.python, curl: curl.path };

/** The exit code of curl for a certificate that it does not trust. */
const untrusted = 60;

const listBuckets = 'import boto3; print(boto3.client("s3").list_buckets()["Buckets"])';

describeClient('curl, awscli and boto3 over TLS', tools, (found) => {
  test('verify the certificate, also a renewed one without a restart', async () => {
    const folder = await mkdtemp(join(tmpdir(), 'copyset-tls-'));
    const [cert, key] = [join(folder, 'cert.pem'), join(folder, 'key.pem')];
    const install = async (certificate: typeof testCertificate) => {
      await writeFile(key, certificate.key);
      await writeFile(cert, certificate.cert);
    };
    try {
      await install(testCertificate);
      await using dev = await startDev(join(folder, 'store'), '--tls-cert', cert, '--tls-key', key);
      const { endpoint, accessKeyId, secretAccessKey } = dev.ready;
      expect(endpoint).toMatch(/^https:/);
      for (const [name, { cert: authority }] of Object.entries({
        first: testCertificate,
        second: renewedCertificate,
      })) {
        const trusted = join(folder, `${name}.pem`);
        await writeFile(trusted, authority);
        const environment = { ...awsEnvironment(dev.ready), AWS_CA_BUNDLE: trusted };
        const signed = ['--aws-sigv4', 'aws:amz:us-east-1:s3', '--user', `${accessKeyId}:${secretAccessKey}`];
        const payload = ['--header', 'x-amz-content-sha256: UNSIGNED-PAYLOAD'];
        const options = ['--silent', '--show-error', '--fail', '--cacert', trusted, ...signed, ...payload];
        const put = () => run(found.curl, [...options, '--request', 'PUT', `${endpoint}/${name}`]);
        let made = await put();
        while (made.code === untrusted) {
          await systemClock.sleep(200); // until the server has read the new files
          made = await put();
        }
        expect(made).toMatchObject({ code: 0 });
        await output(found.aws, ['-m', 'awscli', 's3', 'cp', cert, `s3://${name}/cert.pem`], environment);
        expect(await output(found.python, ['-c', listBuckets], environment)).toContain(name);
        await install(renewedCertificate);
      }
      const old = await run(found.curl, ['--silent', '--cacert', join(folder, 'first.pem'), endpoint]);
      expect(old.code).toBe(untrusted);
    } finally {
      await rm(folder, { recursive: true, force: true });
    }
  });
});
