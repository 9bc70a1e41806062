/**
 * Follows docs/operating/build-a-site.md on three empty Debian systems with systemd, each in a container.
 *
 * @module-tag release
 */
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest';
import type { StoreStatus } from '../../../src/contracts/admin/contract.ts';
import { awsEnvironment, pythonTool } from '../../api/s3/stock-clients/python-tool.ts';
import { DockerDaemon, whyNoDaemon } from './docker.ts';
import { releaseFile } from './release-files.ts';

const page = await readFile(new URL('../../../docs/operating/build-a-site.md', import.meta.url), 'utf8');
const missing = whyNoDaemon();
const machines = ['node1', 'node2', 'node3'];
const patience = { timeout: 180_000, interval: 2_000 };

function documented(start: string): string {
  const [, command] = new RegExp(`^ {4}(${start}.*)$`, 'm').exec(page) ?? [];
  if (command === undefined) throw new Error(`The page has no command that starts with "${start}"`);
  return command;
}

describe.skipIf(missing !== undefined)(
  `a site on Debian${missing === undefined ? '' : `, skipped: ${missing}`}`,
  () => {
    let folder: string;
    let daemon: DockerDaemon;
    let site: { readonly invitation: string; readonly accessKeyId: string; readonly secretAccessKey: string };

    const on = (machine: string, command: string) => daemon.docker('exec', machine, 'bash', '-euc', command);

    async function aws(machine: string, ...args: readonly string[]): Promise<string> {
      const endpoint = `https://${await on(machine, 'hostname -I')}:9000`;
      const client = await pythonTool('awscli');
      if ('missing' in client) throw new Error(client.missing);
      const command = [
        '-m',
        'awscli',
        '--endpoint-url',
        endpoint,
        '--ca-bundle',
        join(folder, 'authority.pem'),
        ...args,
      ];
      return daemon.run(client.python, command, awsEnvironment({ ...site, endpoint }));
    }

    async function expectSafe(): Promise<void> {
      const status = async () => JSON.parse(await on('node2', 'copyset status --json || true')) as StoreStatus;
      const nodes = machines.map((name) => ({ name, state: 'up' }));
      await expect.poll(status, patience).toMatchObject({ safety: 'safe', nodes, survives: { nodesForWrites: 1 } });
    }

    beforeAll(async () => {
      folder = await mkdtemp(join(tmpdir(), 'copyset-site-'));
      daemon = await DockerDaemon.start(join(folder, 'docker'));
      await releaseFile('debian', join(folder, 'dist'));
      await daemon.bootDebian(machines, [
        '--volume=/mnt/disk1',
        '--volume=/mnt/disk2',
        `--volume=${folder}/dist:/dist`,
      ]);
      await Promise.all(machines.map((machine) => on(machine, `cd /dist && ${documented('apt install')}`)));
    }, 600_000);

    afterAll(async () => {
      await daemon[Symbol.asyncDispose]();
      await rm(folder, { recursive: true });
    });

    test('three commands build it, and the AWS CLI works', async () => {
      site = JSON.parse(await on('node1', `${documented('copyset node init')} --json`));
      for (const machine of machines.slice(1))
        await on(machine, documented('copyset node join').replace('INVITATION', site.invitation));
      await daemon.docker('cp', 'node3:/var/lib/copyset/tls/authority.pem', join(folder, 'authority.pem'));
      await aws('node1', 's3', 'mb', 's3://models');
      await aws('node3', 's3', 'cp', '/etc/os-release', 's3://models/');
      await expectSafe();
      expect(await on('node3', `${documented('copyset doctor')} || true`)).toContain('libexec/etcd');
    });

    test('it serves while the first machine is off, which returns by itself', async () => {
      await daemon.docker('kill', 'node1');
      await vi.waitFor(() => aws('node2', 's3', 'cp', '/etc/os-release', 's3://models/second'), patience);
      expect(await aws('node2', 's3', 'cp', 's3://models/os-release', '-')).toContain('PRETTY_NAME');
      await daemon.docker('start', 'node1');
      await expectSafe();
    });
  },
);
