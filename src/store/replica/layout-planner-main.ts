/** The thread of layout-planner.ts. */
import { parentPort, workerData } from 'node:worker_threads';
import { type PlanLayoutInput, planLayout } from '../layout/plan-layout.ts';

parentPort?.postMessage((workerData as readonly PlanLayoutInput[]).map(planLayout));
