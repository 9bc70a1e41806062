/** Asks the planner, and describes one of its predictions beside the measurement. */
import { type Plan, planFor } from '../../planner/plan.ts';
import { questionFrom, type RawInputs } from '../../planner/question.ts';

export type Comparison = {
  readonly what: string;
  readonly unit: 'bytes' | 'seconds';
  readonly predicted: number | undefined;
  readonly measured: number;
};

/** The inputs have the names of `copyset plan --set`. The stores of this benchmark do not grow. */
export function predict(inputs: RawInputs): Plan {
  return planFor(questionFrom([[{ growth: '0B/day', ...inputs }, 'given']]));
}
