/**
 * Keeps a cluster running between test runs.
 *
 *   main.ts start     runs a cluster until it is interrupted, and prints the variable that leads tests to it
 *   main.ts reload    gives new pods the code of the work tree
 *   main.ts COMMAND   runs a command in the cluster's network, such as `kubectl get pods -A`
 */
import { spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { Cluster, whyNoCluster } from './cluster.ts';

if (whyNoCluster !== undefined) throw new Error(`Kubernetes cannot run here: ${whyNoCluster}`);
const words = process.argv.slice(2);
if ((words[0] === 'start') === 'COPYSET_KUBERNETES' in process.env) {
  throw new Error('Set COPYSET_KUBERNETES for every command except `start`, which prints it.');
}
await using cluster = await Cluster.open();
if (words[0] === 'start') {
  console.log(`export COPYSET_KUBERNETES=${cluster.folder}`);
  await Promise.race([once(process, 'SIGINT'), once(process, 'SIGTERM')]);
} else if (words[0] === 'reload') {
  await cluster.reloadCode();
} else {
  process.exitCode = spawnSync(...cluster.command(...words), { stdio: 'inherit' }).status ?? 1;
}
