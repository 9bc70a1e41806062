/**
 * Checks whether a history of one register is linearizable: whether each operation can be given a moment between its
 * call and its return so that every answer is right. The algorithm is that of Wing and Gong in the form of Lowe,
 * "Testing for linearizability", 2017: it goes through the history in time order and keeps all states that are still
 * possible.
 */

type Value = string | undefined;

export type Operation = {
  /** `refused`: a write whose condition did not hold. */
  readonly kind: 'read' | 'write' | 'refused';
  /** Every write has its own value. Undefined: there is no value; writing it is a delete. */
  readonly value: Value;
  /** A write with a condition happens only if the register has this value. */
  readonly onlyIf?: { readonly value: Value };
  readonly calledMs: number;
  /** Infinity if there was no answer: the write may have happened, at any time. */
  readonly returnedMs: number;
};

/** A possible state: the value, and which of the operations under way have happened. */
type State = {
  readonly value: Value;
  readonly done: ReadonlySet<Operation>;
  /** Writes that never got an answer. They stay under way until the end of the history. */
  readonly doneUnanswered: ReadonlySet<Operation>;
};

/** The first operation that no order explains, or undefined. The register starts without a value. */
export function findViolation(history: readonly Operation[]): Operation | undefined {
  const events = withoutUnseenValues(history)
    .flatMap((operation) => [
      { atMs: operation.calledMs, operation, isReturn: false },
      { atMs: operation.returnedMs, operation, isReturn: true },
    ])
    .filter(({ atMs }) => atMs < Infinity)
    .toSorted((left, right) => left.atMs - right.atMs || Number(left.isReturn) - Number(right.isReturn));
  const underWay = new Set<Operation>();
  let states: readonly State[] = [{ value: undefined, done: new Set(), doneUnanswered: new Set() }];
  for (const { operation, isReturn } of events) {
    if (!isReturn) {
      underWay.add(operation);
      continue;
    }
    states = afterReturn(states, operation, underWay);
    underWay.delete(operation);
    if (states.length === 0) return operation;
  }
  return undefined;
}

/** Gives one value to all writes without an answer whose values nobody saw. That makes them interchangeable. */
function withoutUnseenValues(history: readonly Operation[]): readonly Operation[] {
  const read = history.filter(({ kind }) => kind === 'read').map(({ value }) => value);
  const seen = new Set([undefined, ...read, ...history.map(({ onlyIf }) => onlyIf?.value)]);
  return history.map((operation) =>
    operation.returnedMs === Infinity && !seen.has(operation.value) ? { ...operation, value: 'unseen' } : operation,
  );
}

/** States in which `returned` has happened, reached by letting operations under way happen in any order. */
function afterReturn(states: readonly State[], returned: Operation, underWay: ReadonlySet<Operation>): State[] {
  const reached: State[] = [];
  const known = new KnownStates();
  const open = states.filter((state) => known.add(state));
  for (let state = open.shift(); state !== undefined; state = open.shift()) {
    if (state.done.has(returned)) {
      reached.push({ ...state, done: state.done.difference(new Set([returned])) });
      continue;
    }
    for (const operation of distinct(underWay, state)) {
      const next = after(state, operation);
      if (next !== undefined && known.add(next)) open.push(next);
    }
  }
  return reached;
}

/**
 * A state is of no use if there is another one with the same value in which fewer of the unanswered writes have
 * happened, because they need not happen at all. Without this rule the number of states doubles with every such write.
 */
class KnownStates {
  readonly #numbers = new Map<Operation, number>();
  readonly #unanswered = new Map<string, ReadonlySet<Operation>[]>();

  /** False if the state is of no use. */
  add({ value, done, doneUnanswered }: State): boolean {
    const numbers = [...done].map((operation) => this.#numberOf(operation));
    const key = `${value} ${numbers.toSorted((left, right) => left - right).join()}`;
    const others = this.#unanswered.get(key) ?? [];
    if (others.some((other) => other.isSubsetOf(doneUnanswered))) return false;
    this.#unanswered.set(key, [...others, doneUnanswered]);
    return true;
  }

  #numberOf(operation: Operation): number {
    const number = this.#numbers.get(operation) ?? this.#numbers.size;
    this.#numbers.set(operation, number);
    return number;
  }
}

/** What can happen next, with one of several interchangeable writes. */
function distinct(underWay: ReadonlySet<Operation>, { doneUnanswered }: State): Iterable<Operation> {
  const open = [...underWay].filter((operation) => !doneUnanswered.has(operation));
  const [answered, unanswered] = [open.filter(hasAnswer), open.filter((operation) => !hasAnswer(operation))];
  const byEffect = new Map(unanswered.map((write) => [effectOf(write), write]));
  return [...answered, ...byEffect.values()];
}

function effectOf({ value, onlyIf }: Operation): string {
  return `${value}${onlyIf === undefined ? '' : ` if ${onlyIf.value}`}`;
}

function hasAnswer({ returnedMs }: Operation): boolean {
  return returnedMs < Infinity;
}

/** The state after the operation, or undefined if it cannot happen now. */
function after({ value, done, doneUnanswered }: State, operation: Operation): State | undefined {
  if (done.has(operation) || doneUnanswered.has(operation) || !isPossible(operation, value)) return undefined;
  const next = operation.kind === 'write' ? operation.value : value;
  const one = new Set([operation]);
  if (hasAnswer(operation)) return { value: next, done: done.union(one), doneUnanswered };
  return { value: next, done, doneUnanswered: doneUnanswered.union(one) };
}

function isPossible({ kind, value, onlyIf }: Operation, current: Value): boolean {
  if (kind === 'read') return current === value;
  if (kind === 'refused') return current !== onlyIf?.value;
  return onlyIf === undefined || current === onlyIf.value;
}
