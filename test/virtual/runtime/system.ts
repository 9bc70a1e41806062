/** Simulates `process` and `node:os`. All simulated machines have the same hardware. */
import { Readable, Writable } from 'node:stream';
import { inspect } from 'node:util';
import { replaceModule } from '../modules.ts';
import { current, nowMs, perProcess, tester } from '../scheduler.ts';
import { refuse } from './unsimulated.ts';

const cores = 2;
const memoryBytes = 8 * 2 ** 30;
const usedBytes = 2 ** 27;
const userId = 1000;
const home = '/home/copyset';

function installMachine(): void {
  const core = { model: 'simulated', speed: 0, times: { user: 0, nice: 0, sys: 0, idle: 0, irq: 0 } };
  const card = (address: string, netmask: string) => [
    { address, netmask, family: 'IPv4', internal: address === '127.0.0.1' },
  ];
  replaceModule('node:os', {
    hostname: () => current().machine.name,
    networkInterfaces: () => ({
      lo: card('127.0.0.1', '255.0.0.0'),
      eth0: card(current().machine.address, '255.255.0.0'),
    }),
    availableParallelism: () => cores,
    cpus: () => Array.from({ length: cores }, () => core),
    loadavg: () => [0, 0, 0],
    totalmem: () => memoryBytes,
    freemem: () => memoryBytes - usedBytes,
    uptime: () => nowMs() / 1000,
    release: () => '6.12.0',
    tmpdir: () => '/tmp',
    homedir: () => home,
    userInfo: () => ({ uid: userId, gid: userId, username: 'copyset', homedir: home, shell: null }),
  });
}

/** Replaces a property of `process` for the simulated processes. The test keeps the real one. */
function replaceForPrograms(name: string, get: () => unknown): void {
  const descriptor = Object.getOwnPropertyDescriptor(process, name);
  let original = descriptor?.get?.bind(process) ?? (() => descriptor?.value ?? Object.getPrototypeOf(process)[name]);
  Object.defineProperty(process, name, {
    get: () => (current() === tester ? original() : get()),
    set(value: unknown) {
      original = () => value;
    },
  });
}

function installProcess(): void {
  const noTime = () => ({ user: 0, system: 0 });
  const memory = { rss: usedBytes, heapTotal: usedBytes, heapUsed: usedBytes, external: 0, arrayBuffers: 0 };
  Object.assign(process, {
    cwd: () => current().workingDirectory,
    constrainedMemory: () => 0,
    availableMemory: () => memoryBytes - usedBytes,
    memoryUsage: Object.assign(() => memory, { rss: () => usedBytes }),
    threadCpuUsage: noTime,
  });
  for (const name of ['getuid', 'geteuid', 'getgid', 'getegid']) Reflect.set(process, name, () => userId);
  Object.defineProperty(process, 'pid', { get: () => current().id });
  replaceForPrograms('cpuUsage', () => noTime);
  replaceForPrograms('exit', () => (code = 0) => {
    current().exit(code);
    throw new Error('The process has ended.');
  });
  replaceForPrograms(
    'kill',
    () =>
      (pid: number, signal: NodeJS.Signals = 'SIGTERM') =>
        pid === current().id ? current().signal(signal) : refuse('A signal to another process'),
  );
  for (const name of ['on', 'once', 'off', 'removeListener', 'removeAllListeners', 'listenerCount'] as const) {
    replaceForPrograms(name, () => current().listeners[name].bind(current().listeners));
  }
}

function installStreams(): void {
  // The console keeps the streams that it finds first. With the real ones, `console.log` works for debugging anywhere.
  for (const name of ['_stdout', '_stderr']) Reflect.get(console, name);
  const output = perProcess(
    (owner) =>
      new Writable({
        decodeStrings: false,
        write(chunk, _encoding, done) {
          if (!owner.isDead) owner.log(String(chunk));
          done();
        },
      }),
  );
  replaceForPrograms('stdout', output);
  replaceForPrograms('stderr', output);
  replaceForPrograms('stdin', () => Readable.from([]));
}

/** An error that nothing catches ends only the process whose code has thrown it. */
function routeErrors(): void {
  for (const event of ['uncaughtException', 'unhandledRejection']) process.on(event, (error) => current().crash(error));
  tester.listeners.on('uncaughtException', (error) => {
    tester.log(`${inspect(error)}\n`);
    process.exit(1);
  });
}

export function installSystem(): void {
  for (const name of Object.keys(process.env)) if (/^(COPYSET|AWS|HF)_|_PROXY$/i.test(name)) delete process.env[name];
  process.env.HOME = home;
  process.env.COPYSET_POISON_MEMORY = '1';
  installMachine();
  routeErrors();
  installProcess();
  installStreams();
  // Native calls would reach the real machine. The program also runs without this optional package.
  replaceModule('koffi', {});
  replaceModule('node:module', { flushCompileCache() {} });
}
