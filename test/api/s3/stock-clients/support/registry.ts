/** Starts a container registry (CNCF Distribution) and moves a layer through it. */
import { spawn } from 'node:child_process';
import { createHash, randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { expect } from 'vitest';

const layerBytes = 30 * 2 ** 20;

/** Pushes a layer as `docker push` does and pulls it, with the given configuration file. */
export async function pushAndPull(program: string, configuration: string, env: NodeJS.ProcessEnv): Promise<void> {
  const anyPort = { ...env, REGISTRY_HTTP_ADDR: '127.0.0.1:0' };
  const registry = spawn(program, ['serve', configuration], { env: anyPort, stdio: ['ignore', 'ignore', 'pipe'] });
  const closed = once(registry, 'close');
  try {
    const repository = `http://${await addressOf(registry.stderr)}/v2/llama`;
    const layer = randomBytes(layerBytes);
    const digest = `sha256:${createHash('sha256').update(layer).digest('hex')}`;
    const started = await fetch(`${repository}/blobs/uploads/`, { method: 'POST' });
    const sent = await fetch(locationOf(started), { method: 'PATCH', body: layer });
    const completion = locationOf(sent);
    completion.searchParams.set('digest', digest);
    expect((await fetch(completion, { method: 'PUT' })).status).toBe(201);
    const pulled = await fetch(`${repository}/blobs/${digest}`); // redirects to a presigned URL of the store
    expect(Buffer.from(await pulled.arrayBuffer()).equals(layer)).toBe(true);
  } finally {
    registry.kill();
    await closed;
  }
}

async function addressOf(log: NodeJS.ReadableStream): Promise<string> {
  const lines: string[] = [];
  for await (const line of createInterface({ input: log })) {
    const address = /listening on ([\d.:]+)/.exec(line)?.[1];
    if (address !== undefined) {
      log.resume();
      return address;
    }
    lines.push(line);
  }
  throw new Error(`the registry did not start: ${lines.join('\n')}`);
}

function locationOf(response: Response): URL {
  expect(response.status).toBe(202);
  return new URL(response.headers.get('location') ?? '');
}
