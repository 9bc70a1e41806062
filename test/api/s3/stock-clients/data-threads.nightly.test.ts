/** Over TLS, boto3 and the AWS CLI send parts without a Content-Length. Their bytes must bypass the main thread. */
import { randomBytes } from 'node:crypto';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { MiB } from '../../../../src/base/units.ts';
import { connectAdmin } from '../../../../src/clients/admin/client.ts';
import { programsOf } from '../../../project/deploy/conda.ts';
import { sumOfMetric } from '../../../support/costly/site.ts';
import { startDev } from '../../../support/dev-process.ts';
import { testCertificate } from '../../../support/test-certificate.ts';
import { awsEnvironment, pythonTool } from './python-tool.ts';
import { describeClient, output } from './support/presence.ts';

/** Uploads one file to the bucket `runs`, and downloads it into the other. */
type RoundTrip = (from: string, to: string, environment: NodeJS.ProcessEnv) => Promise<unknown>;

function testRoundTrip(roundTrip: RoundTrip): void {
  test('a data thread handles all bytes of a large upload and download over TLS', async () => {
    const folder = await mkdtemp(join(tmpdir(), 'copyset-data-threads-'));
    onTestFinished(() => rm(folder, { recursive: true, force: true }));
    const path = (name: string) => join(folder, name);
    const saved = randomBytes(20 * MiB);
    for (const [name, content] of Object.entries({ ...testCertificate, saved })) await writeFile(path(name), content);
    const tls = ['--tls-cert', path('cert'), '--tls-key', path('key')];
    await using dev = await startDev(path('store'), '--threads', '1', ...tls);
    await connectAdmin(path('store')).createBucket({ bucket: 'runs' });

    await roundTrip(path('saved'), path('loaded'), { ...awsEnvironment(dev.ready), AWS_CA_BUNDLE: path('cert') });

    expect(saved.equals(await readFile(path('loaded')))).toBe(true);
    for (const counter of ['copyset_filled_bytes_total', 'copyset_download_bytes_total']) {
      await expect.poll(() => sumOfMetric(dev.ready, counter, 'thread="data"')).toBe(saved.byteLength);
      expect(await sumOfMetric(dev.ready, counter, 'thread="main"')).toBe(0);
    }
  });
}

const program = `
import sys, boto3
s3 = boto3.client("s3")
s3.upload_file(sys.argv[1], "runs", "weights")
s3.download_file("runs", "weights", sys.argv[2])`;

describeClient('boto3', await pythonTool('boto3'), ({ python }) => {
  testRoundTrip((from, to, environment) => output(python, ['-c', program, from, to], environment));
});

// PyPI has only version 1, which sends the same requests as boto3. Version 2 sends a CRC64NVME.
describeClient('AWS CLI 2', await programsOf('awscli-2', ['awscli=2']), ({ bin }) => {
  testRoundTrip(async (from, to, environment) => {
    await output(join(bin, 'aws'), ['s3', 'cp', from, 's3://runs/weights'], environment);
    await output(join(bin, 'aws'), ['s3', 'cp', 's3://runs/weights', to], environment);
  });
});
