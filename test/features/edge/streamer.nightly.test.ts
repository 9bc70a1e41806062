/** Runs the newest Run:ai Model Streamer, with which vLLM and SGLang load from S3, with its default settings. */
import { hash, randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { MiB } from '../../../src/base/units.ts';
import { awsEnvironment, pythonToolOn } from '../../api/s3/stock-clients/python-tool.ts';
import { describeClient, output } from '../../api/s3/stock-clients/support/presence.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { TestEdge } from '../../support/test-edge.ts';
import { installTorch } from '../sites/checkpoints/job.ts';

const tensorBytes = 16 * MiB;

async function installStreamer() {
  const torch = await installTorch();
  const packages = ['runai-model-streamer[s3]', '--excludes', join(import.meta.dirname, '../hub/inherited.txt')];
  return 'missing' in torch ? torch : await pythonToolOn(torch, 'runai-model-streamer', packages);
}

/** The tensors are named by their positions. */
function safetensorsOf(tensors: readonly Buffer[]): Buffer {
  const entries = tensors.map((_, at) => ({
    dtype: 'U8',
    shape: [tensorBytes],
    data_offsets: [at * tensorBytes, (at + 1) * tensorBytes],
  }));
  const header = Buffer.from(JSON.stringify(Object.fromEntries(entries.entries())));
  const length = Buffer.alloc(8);
  length.writeUInt32LE(header.byteLength);
  return Buffer.concat([length, header, ...tensors]);
}

describeClient('runai-model-streamer', await installStreamer(), ({ python }) => {
  test('256 MiB load through a cold edge at 6 MiB/s, and then from its cache', { timeout: 300_000 }, async () => {
    await using site = await TestSite.start('main');
    const tensors = Array.from({ length: 16 }, () => randomBytes(tensorBytes));
    await site.admin.createBucket({ bucket: 'models' });
    await site.client().putObject({ Bucket: 'models', Key: 'llama/model.safetensors', Body: safetensorsOf(tensors) });
    await using edge = await TestEdge.start(site.admin, 'gpu', ['models'], { budgetBytes: 1024 * MiB });
    edge.link.quality = { bytesPerSecond: 6 * MiB, delayMs: 20 };

    for (const key of [site.server.credentials, edge.grant]) {
      const env = awsEnvironment({ ...key, endpoint: edge.status.endpoint });
      const printed = await output(python, [join(import.meta.dirname, 'streamer.py'), 's3://models/llama/'], env);
      expect(JSON.parse(printed)).toEqual(
        Object.fromEntries(tensors.map((tensor, at) => [at, hash('sha256', tensor)])),
      );
    }
    expect(edge.link.arrived.far).toBeLessThan(1.05 * tensors.length * tensorBytes);
  });
});
