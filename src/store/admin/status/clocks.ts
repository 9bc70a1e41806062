/** Reports wrong clocks, and confirms the date. See maintenance/store-date.ts and cluster/clocks.ts. */

import { counted } from '../../../base/text/counted.ts';
import { dayMs } from '../../../base/units.ts';
import { addIssues } from '../../../contracts/admin/causes.ts';
import type { StoreStatus } from '../../../contracts/admin/contract.ts';
import type { DateService, UnconfirmedDate } from '../../../contracts/admin/date-service.ts';
import { type Issue, issue } from '../../../contracts/admin/issues.ts';
import type { NodeStatus } from '../../../contracts/admin/site-status.ts';
import type { ServiceDependencies } from '../service-dependencies.ts';

export function dateService({ date, cluster }: ServiceDependencies): DateService {
  return {
    confirmDate: async (input, options = {}) => {
      await cluster?.refresh(options);
      const wasUnconfirmed = date.unconfirmed !== undefined;
      await date.confirm(input.date, options);
      return { wasUnconfirmed };
    },
  };
}

/** Adds the clocks of the nodes, and a date that the store doubts, to the status. */
export function withClocks(status: StoreStatus, { date, cluster }: ServiceDependencies): StoreStatus {
  const nodes = status.nodes?.map((node): NodeStatus => {
    const clockSkewMs = cluster?.clocks.skewMsOf(node.name);
    return { ...node, clockSkewMs, hasWrongClock: cluster?.clocks.isWrong(node.name) };
  });
  const unconfirmedDate = date.unconfirmed;
  return addIssues({ ...status, ...(nodes && { nodes }), unconfirmedDate }, [
    ...wrongClocks(nodes ?? [], cluster?.clocks.vote.isMajority === true),
    ...(unconfirmedDate === undefined ? [] : [dateWarning(unconfirmedDate)]),
  ]);
}

function wrongClocks(nodes: readonly NodeStatus[], isMajority: boolean): Issue[] {
  const right = nodes.filter(({ clockSkewMs, hasWrongClock }) => clockSkewMs !== undefined && !hasWrongClock);
  const others = isMajority ? 'the other nodes' : right.map(({ name }) => name).join(', ');
  const advice = isMajority
    ? 'Correct its clock, for example with chrony.'
    : 'No majority says which clock is right, so check all of them.';
  return nodes
    .filter(({ hasWrongClock }) => hasWrongClock)
    .map(({ name, clockSkewMs = 0 }) => {
      const difference = `${describeSpan(clockSkewMs)} ${clockSkewMs > 0 ? 'ahead of' : 'behind'} ${others}`;
      const effect = 'The node is not ready, and accepts no writes or deletes.';
      return issue('node.clock', { node: name }, `The clock of node ${name} is ${difference}. ${effect} ${advice}`);
    });
}

/** The command compares the operator's date with the clock, so the advice must not fill it in from that clock. */
export function dateWarning({ systemMs, countedMs, isMajority }: UnconfirmedDate): Issue {
  const day = new Date(systemMs).toISOString().slice(0, 10);
  const isAhead = systemMs > countedMs;
  const fact =
    `The clock says ${day}, which is ${describeSpan(systemMs - countedMs)} ${isAhead ? 'after' : 'before'} the ` +
    `store's last record of the date${isMajority ? '' : ', and too few nodes vouch for it'}.`;
  const effect = isAhead
    ? 'Only running time counts towards expiry and retention, so that a wrong date removes nothing.'
    : 'New objects get the later date, so that they do not expire early.';
  const code = isAhead ? 'clock.ahead' : 'clock.behind';
  if (!isMajority)
    return issue(code, {}, `${fact} ${effect} Start the other nodes, and check the clocks of all nodes.`);
  return issue(
    code,
    {},
    (offer) =>
      `${fact} ${effect} Correct the clock. If it is right, run ${offer('copyset clock confirm DATE')} with ` +
      "today's date from your own calendar. Confirming a wrong date can remove objects early.",
  );
}

function describeSpan(signedMs: number): string {
  const ms = Math.abs(signedMs);
  if (ms >= 2 * dayMs) return counted(Math.round(ms / dayMs), 'day');
  const minutes = Math.round(ms / 60_000);
  return minutes >= 120 ? counted(Math.round(minutes / 60), 'hour') : counted(minutes, 'minute');
}
