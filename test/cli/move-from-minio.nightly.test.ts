/** Moves to Copyset from a real MinIO, with the commands of docs/operating/move-from-minio.md. */
import { onTestFinished, test } from 'vitest';
import { minio, type S3Service, serviceKey, startS3Service } from '../../tools/engines/s3-services.ts';
import { describeClient } from '../api/s3/stock-clients/support/presence.ts';
import { programsOf } from '../project/deploy/conda.ts';
import { minioKey, moveFromMinio } from '../support/move-from-minio.ts';

const minioWithKeyOfPage: S3Service = {
  ...minio,
  configure: async (at) =>
    (await minio.configure(at)).map((word) =>
      word
        .replace(serviceKey.accessKeyId, minioKey.accessKeyId)
        .replace(serviceKey.secretAccessKey, minioKey.secretAccessKey),
    ),
};
const programs = await programsOf('minio', [minio.condaPackage]);
const client = await programsOf('minio-client', ['minio-client']);
const both = 'missing' in programs ? programs : 'missing' in client ? client : { ...programs, mcFolder: client.bin };

describeClient('MinIO', both, ({ bin, mcFolder }) => {
  test('every command of the page works, both servers are equal, and no key gains a right', async () => {
    const server = await startS3Service(minioWithKeyOfPage, bin);
    onTestFinished(() => server.stop());
    await moveFromMinio(server.endpoint, mcFolder);
  });
});
