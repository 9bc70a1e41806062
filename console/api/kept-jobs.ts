/** The jobs that the user has started. The browser stores them, so that a result outlasts its page and a reload. */
import { useMemo, useSyncExternalStore } from 'react';
import type { BackupProgress } from '../../src/contracts/admin/backup-service.ts';
import type { JobProgress } from '../../src/contracts/admin/contract.ts';

export type KeptJob = {
  /** The path of the page on which the job was started. */
  readonly page: string;
  /** The latest report, with the first findings of all reports. */
  readonly progress: BackupProgress;
  readonly findingCount: number;
  /** The server no longer knows the job, and the browser has not seen its end. */
  readonly isUnknown?: boolean;
};

const maxJobs = 20;
const maxFindings = 5;

/** Ids begin anew when the server restarts, and repeat on other nodes. */
export function keyOfJob({ id, startedAtMs }: JobProgress): string {
  return `${id}@${startedAtMs}`;
}

/** Adds a report to what is known about a job. */
export function withReport(job: Partial<KeptJob> & Pick<KeptJob, 'page'>, report: BackupProgress): KeptJob {
  const { page, progress, findingCount = 0 } = job;
  const { findings: added = [] } = report;
  const findings = [...(progress?.findings ?? []), ...added].slice(0, maxFindings);
  return { page, progress: { ...report, findings }, findingCount: findingCount + added.length };
}

const storageKeyOf = (user: string) => `copyset-jobs:${user}`;
const read = (user: string) => localStorage.getItem(storageKeyOf(user)) ?? '[]';

/** Changes the user's list, which has the newest job first. */
export function changeKeptJobs(user: string, change: (jobs: readonly KeptJob[]) => readonly KeptJob[]): void {
  localStorage.setItem(storageKeyOf(user), JSON.stringify(change(JSON.parse(read(user))).slice(0, maxJobs)));
  // The browser sends this event only to the other tabs.
  window.dispatchEvent(new Event('storage'));
}

export function forgetJobs(user: string): void {
  localStorage.removeItem(storageKeyOf(user));
}

function subscribe(onChange: () => void): () => void {
  window.addEventListener('storage', onChange);
  return () => window.removeEventListener('storage', onChange);
}

export function useKeptJobs(user: string): readonly KeptJob[] {
  const text = useSyncExternalStore(subscribe, () => read(user));
  return useMemo(() => JSON.parse(text), [text]);
}
