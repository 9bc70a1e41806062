/** Runs a node, a site or a member of a fleet as a child process of `copyset dev`. */
import { fork } from 'node:child_process';
import { CopysetError, fromWire } from '../../../base/errors.ts';
import type { ServerOptions } from '../../../server/running-server.ts';
import type { EdgeServerOptions } from '../../../server/start-edge.ts';
import { toCommandError } from '../../common/report-error.ts';
import type { FromNode, ReadyMember, ReadyNode, ToNode } from './messages.ts';

export type NodeProcess<Ready = ReadyNode> = {
  readonly pid: number;
  /** Resolves when the node serves clients. Rejects if the process ends before that. */
  readonly ready: Promise<Ready>;
  /** Resolves when the process has ended, with the end of a sentence about it, such as `was killed by SIGKILL`. */
  readonly ended: Promise<string>;
};

const program = new URL('./node-main.ts', import.meta.url);

/** The node stops cleanly when `stopping` aborts, and at once if this process is killed. */
export function startNodeProcess(name: string, options: ServerOptions, stopping: AbortSignal): NodeProcess {
  return startProcess(name, { kind: 'start', name, options }, stopping);
}

/** A member stops in the same ways as a node. */
export function startMemberProcess(
  name: string,
  options: EdgeServerOptions,
  stopping: AbortSignal,
): NodeProcess<ReadyMember> {
  return startProcess(name, { kind: 'start-member', options }, stopping);
}

function startProcess<Ready>(name: string, start: ToNode, stopping: AbortSignal): NodeProcess<Ready> {
  // The node ignores its argument, which tells the nodes apart in `ps`.
  const child = fork(program, [name], { stdio: ['ignore', 'ignore', 'inherit', 'ipc'] });
  const ready = Promise.withResolvers<Ready>();
  const ended = Promise.withResolvers<string>();
  // A message is lost only if the process has ended, and the event `close` reports that.
  const send = (message: ToNode) => child.send(message, () => undefined);
  const stop = () => {
    send({ kind: 'stop' });
    child.kill('SIGCONT'); // The user may have paused the node.
  };
  child.on('message', (message: FromNode<Ready>) =>
    message.kind === 'ready' ? ready.resolve(message.server) : ready.reject(fromWire(message.error)),
  );
  child.on('error', (error) => ready.reject(toCommandError(error, `cannot start ${name}`)));
  child.on('close', (code, signal) => {
    stopping.removeEventListener('abort', stop);
    const exit = code === 0 ? 'has stopped' : `has failed with exit code ${code}`;
    const how = signal === null ? exit : `was killed by ${signal}`;
    ready.reject(new CopysetError('closed', `${name} ${how} before it was ready`));
    ended.resolve(how);
  });
  send(start);
  if (stopping.aborted) stop();
  else stopping.addEventListener('abort', stop);
  return { pid: child.pid ?? 0, ready: ready.promise, ended: ended.promise };
}
