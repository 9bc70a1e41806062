/**
 * Measures the rates of docs/decisions/limits.md. The downloads use `sendfile`, and the client compares their bytes.
 */
import { mkdtempDisposable } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect, test } from 'vitest';
import { MiB } from '../../../../src/base/units.ts';
import { connectAdmin } from '../../../../src/clients/admin/client.ts';
import { startDev } from '../../../support/dev-process.ts';
import { awsEnvironment, pythonTool, run } from './python-tool.ts';
import { describeClient } from './support/presence.ts';

const script = fileURLToPath(new URL('./boto3_limits.py', import.meta.url));
const policy = JSON.stringify({
  Version: '2012-10-17',
  Statement: [{ Effect: 'Allow', Action: 's3:*', Resource: '*' }],
});
const rates = { requests: 50, read: 20 * MiB, write: 20 * MiB };
const setups = [
  { threads: 0, children: 0 },
  { threads: 0, children: 4 },
  { threads: 2, children: 4 },
];

async function measure(python: string, { threads, children }: (typeof setups)[number]): Promise<void> {
  await using folder = await mkdtempDisposable(join(tmpdir(), 'copyset-limits-'));
  await using dev = await startDev(folder.path, '--threads', String(threads));
  const admin = connectAdmin(folder.path);
  const limits = { maxRequests: rates.requests, maxReadBytes: rates.read, maxWriteBytes: rates.write };
  const top = await admin.createKey({ name: 'team', policy, ...limits });
  const keys = [top];
  for (let index = 0; index < children; index++)
    keys.push(await admin.createKey({ name: `child-${index}`, policy, parent: top.accessKeyId }));
  const secrets = keys.map((key) => `${key.accessKeyId}:${key.secretAccessKey}`);
  for (const [kind, rate] of Object.entries(rates)) {
    const { code, out, err } = await run(python, [script, kind, ...secrets], awsEnvironment(dev.ready));
    expect({ code, err }).toEqual({ code: 0, err: '' });
    const share = Number(out) / rate;
    process.stdout.write(`${threads} threads, ${children} child keys, ${kind}: ${share.toFixed(3)} of the limit\n`);
    expect.soft(Math.abs(share - 1), kind).toBeLessThan(0.15);
  }
}

describeClient({ name: 'boto3', debianPackage: 'python3-venv' }, await pythonTool('boto3'), ({ python }) => {
  for (const setup of setups) {
    const name = `reaches its limits without an error, with ${setup.threads} threads and ${setup.children} child keys`;
    test(name, () => measure(python, setup), 180_000);
  }
});
