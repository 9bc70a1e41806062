/** The real thread of watchdog.ts. It still runs when the simulation is caught in a loop. */
import { once } from 'node:events';
import { appendFileSync } from 'node:fs';
import { type Debugger, Session } from 'node:inspector';
import { setTimeout as sleep } from 'node:timers/promises';
import { workerData } from 'node:worker_threads';
import type { ThreadData } from './watchdog.ts';

const { progress, file, maxCpuSeconds } = workerData as ThreadData;
const parent = process.ppid;

async function stackOfSimulation(): Promise<string> {
  const session = new Session();
  const urls = new Map<string, string>();
  session.connectToMainThread();
  session.on('Debugger.scriptParsed', ({ params }) => urls.set(params.scriptId, params.url));
  session.post('Debugger.enable');
  session.post('Debugger.pause');
  const [{ params }] = await once(session, 'Debugger.paused');
  return (params as Debugger.PausedEventDataType).callFrames
    .map(
      ({ functionName, location }) =>
        `  at ${functionName} (${urls.get(location.scriptId)}:${location.lineNumber + 1})\n`,
    )
    .join('');
}

let last = { virtualMs: 0, usage: process.cpuUsage() };
while (process.ppid === parent) {
  await sleep(500);
  const [, virtualMs = 0] = progress;
  if (virtualMs >= last.virtualMs + 1000) last = { virtualMs, usage: process.cpuUsage() };
  if (process.cpuUsage(last.usage).user / 1e6 < maxCpuSeconds) continue;
  appendFileSync(file, `An endless loop has stopped the time at ${Math.round(virtualMs)} ms.\n`);
  // The debugger cannot interrupt a loop in native code.
  appendFileSync(file, await Promise.race([stackOfSimulation(), sleep(60_000, '')]));
  break;
}
process.kill(process.pid, 'SIGKILL');
