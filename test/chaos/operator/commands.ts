/**
 * The cases of all commands. A test compares them with the program's table of commands, so a new command must either
 * have a case or be excluded with a reason.
 */
import type { DeploymentPlan } from '../deployment/plan.ts';
import { type Case, type Topic, toCase } from './case.ts';
import { access } from './cases/access.ts';
import { backups } from './cases/backups.ts';
import { buckets } from './cases/buckets.ts';
import { catalog } from './cases/catalog.ts';
import { copies } from './cases/copies.ts';
import { failover, moves } from './cases/failover.ts';
import { models } from './cases/models.ts';
import { managed, nodes } from './cases/nodes.ts';
import { replication, sites } from './cases/sites.ts';
import { locks, transfers } from './cases/transfers.ts';
import { placement, volumes } from './cases/volumes.ts';

export const commandTopics: Readonly<Record<string, Topic>> = {
  buckets,
  transfers,
  locks,
  models,
  access,
  backups,
  'targets and edges': copies,
  volumes,
  placement,
  catalog,
  nodes,
  'managed etcd': managed,
  sites,
  replication,
  failover,
  moves,
};

/** `name` is that of the command, and `variant` that of the case. */
export type NamedCase = Case & { readonly name: string; readonly variant: string; readonly topic: Topic };

export const allCases: readonly NamedCase[] = Object.values(commandTopics).flatMap((topic) =>
  Object.entries(topic.commands).flatMap(([name, cases]) =>
    Object.entries(cases).map(([variant, given]) => ({ ...toCase(given), name, variant, topic })),
  ),
);

export const operatorCommands = Object.groupBy(allCases, ({ name }) => name);

/** The names of the sites in which the cases of a topic can run. */
export function sitesFor(topic: Topic, plan: DeploymentPlan): string[] {
  return plan.sites.filter((site) => topic.fits?.(site, plan) ?? true).map(({ name }) => name);
}

/** The commands that the operator never runs, by reason. */
export const excludedCommands: Readonly<Record<string, readonly string[]>> = {
  'The deployment runs them.': ['serve', 'edge serve', 'balancer'],
  'A fault of faults/restores.ts runs it.': ['catalog restore'],
  'They start a program of their own, and change no store of the deployment.': ['dev', 'extender'],
  'They only calculate.': ['plan', 'plan model'],
};
