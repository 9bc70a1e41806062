/** The programs that work through the night, on the machine of the clients. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { awsEnvironment, type PythonTool } from '../../../api/s3/stock-clients/python-tool.ts';
import { edited, exampleWith } from '../../../clients/python/guide.ts';
import { createTrainerKey } from '../../../clients/python/trainer-key.ts';
import { pythonProject } from '../../../clients/python/wheel.ts';
import type { S3Target } from '../../../support/client.ts';
import type { Site } from '../../../support/machine-sites.ts';
import { endpoint, type Places } from './places.ts';

export const lastStep = 1000;

/** A line that writers.py or failed_attempts.py prints. */
type Report = Partial<Record<'key' | 'body' | 'outcome' | 'failedAttempt', string>> & {
  readonly durationMs?: number;
  readonly isUploadOpen?: boolean;
};

export class Program {
  /** Resolves with the exit code. */
  readonly ended: Promise<unknown>;
  readonly closeInput: () => void;
  hasEnded = false;
  out = '';
  err = '';

  constructor([program = '', ...args]: readonly string[], env: NodeJS.ProcessEnv) {
    const child = spawn(program, args, { env });
    child.stdout.on('data', (text) => (this.out += text));
    child.stderr.on('data', (text) => (this.err += text));
    this.ended = once(child, 'close').then(([code]) => {
      this.hasEnded = true;
      return code;
    });
    this.closeInput = () => child.stdin.end();
  }

  get reports(): Report[] {
    return (this.out.match(/^\{.*\}$/gm) ?? []).map((line) => JSON.parse(line) as Report);
  }
}

const copyset = [process.execPath, join(import.meta.dirname, '../../../../bin/copyset.mjs')];

function start({ clients, certificate }: Places, key: Omit<S3Target, 'endpoint'>, command: readonly string[]) {
  return new Program([...clients.under, ...command], {
    ...awsEnvironment({ ...key, endpoint }),
    AWS_CA_BUNDLE: certificate,
    NODE_EXTRA_CA_CERTS: certificate,
    PYTHONPATH: `${join(pythonProject, 'src')}:${import.meta.dirname}`,
    PYTHONDONTWRITEBYTECODE: '1',
    GLOO_SOCKET_IFNAME: 'lo',
    OMP_NUM_THREADS: '1',
  });
}

/** A program gets its own key from the active site. `name` is the name of that key, and the prefix of its objects. */
export type Account = { readonly active: Site; readonly name: string };

export async function startWriters(places: Places, { python }: PythonTool, { active, name }: Account) {
  const key = await createTrainerKey(active.dir, name);
  return start(places, key, [python, join(import.meta.dirname, 'writers.py'), name]);
}

const preamble = `import os, time, failed_attempts, s3fs
# With parts of this size, a small checkpoint already needs a multipart upload.
s3fs.S3FileSystem.default_block_size = 5 * 2**20
# DCP would flush all disks of the machine after each file that it sends to S3.
os.sync = lambda: None
# DCP cannot pickle an exception of Python 3.14, and would hide it.
import traceback, torch.distributed.checkpoint.utils as dcp_utils
wrap_exception = dcp_utils._wrap_exception
dcp_utils._wrap_exception = lambda error: traceback.print_exception(error) or wrap_exception(error)
`;

/** Each checkpoint gets three parts, each step takes some time, and the end does not wait long for a lost site. */
const edits = [
  ['"step": step}', '"step": step, "ballast": torch.rand(2_700_000)}'],
  ['    step += 1\n', '    step += 1\n    time.sleep(0.01)\n'],
  ['timeout=600', 'timeout=1'],
] as const;

/**
 * Runs the training loop of docs/ml-teams.md with two ranks, under `copyset lock` and with the guide's key.
 * Nothing restarts it.
 */
export async function startJob(places: Places, { python }: PythonTool, { active, name }: Account) {
  const { files, local } = places.clients;
  const code = edits.reduce((text, [from, to]) => edited(text, from, to), exampleWith('# train.py'));
  await writeFile(join(files, 'train.py'), preamble + code);
  return start(places, await createTrainerKey(active.dir, name), [
    ...[...copyset, 'lock', `s3://runs/${name}/job`, '--'],
    // The job shares its cores with the servers, and must not starve them.
    ...['nice', python, '-m', 'torch.distributed.run', '--standalone', '--nproc-per-node', '2'],
    ...[join(local, 'train.py'), `s3://runs/${name}/`, `${lastStep}`],
  ]);
}
