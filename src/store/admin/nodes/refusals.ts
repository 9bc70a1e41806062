/** Refusals to change a node. Their losses are apart from the advice, so that the console can ask to accept them. */
import { CopysetError } from '../../../base/errors.ts';

/** All texts are full sentences. Only a refusal that `force` overrides has losses. */
export type Refusal = { readonly losses?: readonly string[]; readonly advice: string };

export function textOf({ losses = [], advice }: Refusal): string {
  return [...losses, advice].join(' ');
}

export function errorOf(refusal: Refusal): CopysetError {
  const { losses } = refusal;
  return new CopysetError('precondition_failed', textOf(refusal), { details: losses === undefined ? {} : { losses } });
}
