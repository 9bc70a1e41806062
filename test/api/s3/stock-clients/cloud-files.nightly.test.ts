/** CloudFiles computes the ETag of every download again, even that of a multipart object. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { startDev } from '../../../support/dev-process.ts';
import { awsEnvironment, pythonTool } from './python-tool.ts';
import { describeClient, output } from './support/presence.ts';

const program = `
import io, os, boto3, cloudfiles
s3, data = boto3.client("s3"), os.urandom(20 * 2**20)
s3.create_bucket(Bucket="volumes")
s3.upload_fileobj(io.BytesIO(data), "volumes", "plain")
s3.upload_fileobj(io.BytesIO(data), "volumes", "encrypted", {"ServerSideEncryption": "AES256"})
s3.copy({"Bucket": "volumes", "Key": "plain"}, "volumes", "copied")
files = cloudfiles.CloudFiles("s3://" + os.environ["AWS_ENDPOINT_URL"] + "/volumes")
print([files.get(key) == data for key in ["plain", "encrypted", "copied"]])`;

describeClient('CloudFiles', await pythonTool('cloud-files'), ({ python }) => {
  test('accepts 20 MiB that boto3 has uploaded or copied in parts', async () => {
    const folder = await mkdtemp(join(tmpdir(), 'copyset-cloud-files-'));
    onTestFinished(() => rm(folder, { recursive: true, force: true }));
    await using dev = await startDev(join(folder, 'store'));
    // CloudFiles fails without a variable for the token.
    const environment = { ...awsEnvironment(dev.ready), AWS_SESSION_TOKEN: '', HOME: folder };
    const printed = await output(python, ['-c', program], environment);
    expect(printed).toContain('[True, True, True]');
  });
});
