/** Installs the Python clients of the Hugging Face Hub, and gives them the settings that a new user has. */
import { dirname, join } from 'node:path';
import { type PythonTool, pythonTool, pythonToolOn } from '../../api/s3/stock-clients/python-tool.ts';
import { describeClient, type Missing } from '../../api/s3/stock-clients/support/presence.ts';
import { installTorch } from '../sites/checkpoints/job.ts';

/** The newest huggingface_hub, which brings hf_xet and the command `hf`. */
export function hubClient(): Promise<PythonTool | Missing> {
  return pythonTool('huggingface_hub');
}

/** The version that transformers 4 requires. */
export function oldHubClient(): Promise<PythonTool | Missing> {
  return pythonTool('huggingface_hub-0.36', ['huggingface_hub==0.36.*']);
}

/** The newest version of the library `datasets`. */
export function datasetsClient(): Promise<PythonTool | Missing> {
  return pythonTool('datasets');
}

/** The newest transformers, with a PyTorch that has no GPU libraries. */
export async function transformersClient(): Promise<PythonTool | Missing> {
  const torch = await installTorch();
  return 'missing' in torch ? torch : await pythonToolOn(torch, 'transformers', ['transformers']);
}

/** The newest Lightning and transformers Trainer, with the same PyTorch. */
export async function trainersClient(): Promise<PythonTool | Missing> {
  const torch = await installTorch();
  const packages = [
    'transformers',
    'accelerate',
    'lightning',
    '--excludes',
    join(import.meta.dirname, 'inherited.txt'),
  ];
  return 'missing' in torch ? torch : await pythonToolOn(torch, 'trainers', packages);
}

/** The newest Orbax, with JAX for CPUs. */
export function orbaxClient(): Promise<PythonTool | Missing> {
  return pythonTool('orbax', ['orbax-checkpoint', 'jax', 's3fs']);
}

/** The newest Ray Train and Ray Data, with the same PyTorch. */
export async function rayClient(): Promise<PythonTool | Missing> {
  const torch = await installTorch();
  const packages = ['ray[train,data]', '--excludes', join(import.meta.dirname, 'inherited.txt')];
  return 'missing' in torch ? torch : await pythonToolOn(torch, 'ray', packages);
}

/** Ray Data needs CPUs beside those of two workers. Ray's files go into the folder, whose path must be short. */
export function rayEnvironment(folder: string): NodeJS.ProcessEnv {
  return { HOME: folder, RAY_TMPDIR: folder, RAY_OVERRIDE_RESOURCES: '{"CPU": 4}', RAY_USAGE_STATS_ENABLED: '0' };
}

/** The newest libraries `kernels` and `gguf`, with PyTorch. */
export async function kernelsClient(): Promise<PythonTool | Missing> {
  const torch = await installTorch();
  return 'missing' in torch ? torch : await pythonToolOn(torch, 'kernels', ['kernels', 'gguf']);
}

/** Installs a client, and defines its tests. */
export async function describePython(
  name: string,
  find: () => Promise<PythonTool | Missing>,
  suite: (tool: PythonTool) => void,
) {
  describeClient(name, await find(), suite);
}

/** Returns the path of the command `hf`. */
export function hfCommand({ python }: PythonTool): string {
  return join(dirname(python), 'hf');
}

type ClientSettings = {
  /** The value of `HF_ENDPOINT`. */
  readonly endpoint: string;
  /** The client is anonymous without it. */
  readonly token?: string | undefined;
  /** A folder for the client's caches. A client with a new folder has to download everything again. */
  readonly home: string;
};

/** Inherits nothing but `PATH`, because variables such as `HF_HUB_DISABLE_XET` would hide failures. */
export function hubEnvironment({ endpoint, token, home }: ClientSettings): NodeJS.ProcessEnv {
  return {
    PATH: process.env.PATH,
    HOME: home,
    HF_HOME: home,
    HF_ENDPOINT: endpoint,
    ...(token !== undefined && { HF_TOKEN: token }),
    HF_HUB_DISABLE_TELEMETRY: '1',
    HF_HUB_DISABLE_UPDATE_CHECK: '1',
    PYTHONUTF8: '1',
  };
}
