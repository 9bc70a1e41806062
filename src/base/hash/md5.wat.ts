/**
 * The text of the kernel that computes several MD5s at once (RFC 1321). It is generated, because the 64 steps must be
 * unrolled for each number of lanes, and the text format has no macros. md5-kernel.ts has the assembled bytes.
 *
 * Each step waits for the one before, so one body leaves most of a processor idle. Up to four bodies therefore run side
 * by side in ordinary registers, which is faster than one vector of four lanes. More bodies run in two such vectors.
 */
import { inputAt, maxLanes, scalarLanes, stateAt } from './md5-kernel.ts';

const upTo = (count: number) => Array.from({ length: count }, (_, at) => at);
const each = (count: number, text: (at: number) => string) => upTo(count).map(text).join('\n');
const get = (name: string) => `(local.get $${name})`;

/** The vectors of the sines, and the words of the current 64 bytes of each lane, lie behind the inputs. */
const sinesAt = inputAt(maxLanes);
const wordsAt = sinesAt + 64 * 16;
const sines = upTo(64).map((step) => Math.floor(Math.abs(Math.sin(step + 1)) * 2 ** 32));
const shifts = [7, 12, 17, 22, 5, 9, 14, 20, 4, 11, 16, 23, 6, 10, 15, 21];

/** How a kernel computes with its type of values. A `group` is the body or the four bodies that share a value. */
type Arithmetic = {
  readonly type: 'i32' | 'v128';
  readonly lanes: number;
  readonly add: string;
  readonly prepare: (group: number) => string;
  /** Returns the sum of a step's constant and a word of the input. */
  readonly input: (group: number, word: number, step: number) => string;
  /** Adds the function of a round to `sum`. As little as possible depends on `b`, which is the newest value. */
  readonly mix: (round: number, sum: string, values: readonly string[]) => string;
  readonly rotate: (value: string, bits: number) => string;
};

const scalars: Arithmetic = {
  type: 'i32',
  lanes: 1,
  add: 'i32.add',
  prepare: () => '',
  input: (lane, word, step) =>
    `(i32.add (i32.load offset=${inputAt(lane) + word * 4} ${get('at')}) (i32.const ${sines[step]}))`,
  mix: (round, sum, [b, c, d]) => {
    const not = `(i32.xor ${d} (i32.const -1))`;
    if (round === 0) return `(i32.add ${sum} (i32.xor (i32.and (i32.xor ${c} ${d}) ${b}) ${d}))`;
    if (round === 1) return `(i32.add (i32.add ${sum} (i32.and ${not} ${c})) (i32.and ${b} ${d}))`;
    if (round === 2) return `(i32.add ${sum} (i32.xor (i32.xor ${c} ${d}) ${b}))`;
    return `(i32.add ${sum} (i32.xor (i32.or ${not} ${b}) ${c}))`;
  },
  rotate: (value, bits) => `(i32.rotl ${value} (i32.const ${bits}))`,
};

const vectors: Arithmetic = {
  type: 'v128',
  lanes: 4,
  add: 'i32x4.add',
  prepare: (group) => each(4, (quarter) => transpose(group, quarter)),
  input: (group, word, step) =>
    `(i32x4.add (v128.load ${wordOf(group, word)}) (v128.load offset=${sinesAt + step * 16} (i32.const 0)))`,
  mix: (round, sum, [b, c, d]) => {
    if (round === 0) return `(i32x4.add ${sum} (v128.xor (v128.and (v128.xor ${c} ${d}) ${b}) ${d}))`;
    if (round === 1) return `(i32x4.add (i32x4.add ${sum} (v128.andnot ${c} ${d})) (v128.and ${b} ${d}))`;
    if (round === 2) return `(i32x4.add ${sum} (v128.xor (v128.xor ${c} ${d}) ${b}))`;
    return `(i32x4.add ${sum} (v128.xor (v128.or (v128.not ${d}) ${b}) ${c}))`;
  },
  rotate: (value, bits) =>
    `(v128.or (i32x4.shl (local.tee $x0 ${value}) (i32.const ${bits}))
      (i32x4.shr_u ${get('x0')} (i32.const ${32 - bits})))`,
};

const wordOf = (group: number, word: number) => `offset=${wordsAt + (group * 16 + word) * 16} (i32.const 0)`;

/** Turns four words of each of four lanes into four vectors, each with the same word of all lanes. */
function transpose(group: number, quarter: number): string {
  const pick = (words: number[], left: string, right: string) =>
    `(i8x16.shuffle ${words.flatMap((word) => upTo(4).map((byte) => word * 4 + byte)).join(' ')}
      ${get(left)} ${get(right)})`;
  const row = (lane: number) => `(v128.load offset=${inputAt(group * 4 + lane) + quarter * 16} ${get('at')})`;
  const pairs = (at: number) => pick(at & 2 ? [2, 6, 3, 7] : [0, 4, 1, 5], `x${(at & 1) * 2}`, `x${(at & 1) * 2 + 1}`);
  const column = (at: number) => pick(at & 1 ? [2, 3, 6, 7] : [0, 1, 4, 5], `y${at & 2}`, `y${(at & 2) + 1}`);
  return `${each(4, (lane) => `(local.set $x${lane} ${row(lane)})`)}
    ${each(4, (at) => `(local.set $y${at} ${pairs(at)})`)}
    ${each(4, (at) => `(v128.store ${wordOf(group, quarter * 4 + at)} ${column(at)})`)}`;
}

function stepOf({ add, input, mix, rotate }: Arithmetic, group: number, step: number): string {
  const round = step >> 4;
  const [a, ...others] = upTo(4).map((at) => `s${group * 4 + ((at - step) & 3)}`) as [string, ...string[]];
  const word = ([step, 5 * step + 1, 3 * step + 5, 7 * step][round] as number) & 15;
  const sum = mix(round, `(${add} ${get(a)} ${input(group, word, step)})`, others.map(get));
  const rotated = rotate(sum, shifts[round * 4 + (step & 3)] as number);
  return `(local.set $${a} (${add} ${rotated} ${get(others[0] as string)}))`;
}

function functionOf(arithmetic: Arithmetic, groups: number): string {
  const { type, lanes, add, prepare } = arithmetic;
  const state = (at: number) => `offset=${stateAt((at >> 2) * lanes, at & 3)} (i32.const 0)`;
  const newState = (at: number) => `(${add} ${get(`s${at}`)} (${type}.load ${state(at)}))`;
  const values = (text: (at: number) => string) => each(groups * 4, text);
  return `(func $lanes${groups * lanes} (param $bytes i32) (local $at i32)
    ${values((at) => `(local $s${at} ${type})`)} ${each(4, (at) => `(local $x${at} ${type}) (local $y${at} ${type})`)}
    ${values((at) => `(local.set $s${at} (${type}.load ${state(at)}))`)}
    (loop $next
      ${each(groups, prepare)}
      ${each(64, (step) => each(groups, (group) => stepOf(arithmetic, group, step)))}
      ${values((at) => `(${type}.store ${state(at)} (local.tee $s${at} ${newState(at)}))`)}
      (br_if $next (i32.lt_u (local.tee $at (i32.add ${get('at')} (i32.const 64))) ${get('bytes')}))))`;
}

const sineVectors = Buffer.alloc(64 * 16);
for (const at of upTo(64 * 4)) sineVectors.writeUInt32LE(sines[at >> 2] as number, at * 4);
const runUpTo = (lanes: number) =>
  `(if (i32.le_u ${get('lanes')} (i32.const ${lanes})) (then (call $lanes${lanes} ${get('bytes')}) (return)))`;

export const md5Text = `(module
  (memory (export "memory") ${Math.ceil((wordsAt + maxLanes * 64) / 2 ** 16)})
  (data (i32.const ${sinesAt}) "${[...sineVectors].map((byte) => `\\${byte.toString(16).padStart(2, '0')}`).join('')}")
  ${each(scalarLanes, (at) => functionOf(scalars, at + 1))}
  ${functionOf(vectors, maxLanes / vectors.lanes)}
  (func (export "run") (param $lanes i32) (param $bytes i32)
    ${each(scalarLanes, (at) => runUpTo(at + 1))}
    ${runUpTo(maxLanes)}))`;
