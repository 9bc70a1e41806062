/** Creates the placement classes of erasure codes. */
import type { CallOptions } from '../../base/async/abort.ts';
import type { ClassId } from '../../contracts/storage/block-address.ts';
import { classesPerCode, codedClassId, fragmentCount } from '../../contracts/storage/erasure-code.ts';
import type { Kv } from '../kv/kv.ts';
import { ensureClass, requireClassFits } from './change-volumes.ts';
import { type CodedClass, requireFit } from './core/code-fit.ts';

/**
 * Returns the id of the class with this code and kind, and creates the class if necessary. Rejects with
 * `precondition_failed` if the site cannot hold the code safely now, or if it has too many classes.
 */
export function classWithCode(kv: Kv, { code, kind }: CodedClass, options: CallOptions = {}): Promise<ClassId> {
  const firstId = codedClassId(code);
  return ensureClass(
    kv,
    (volumes, layouts) => {
      requireFit(volumes, { code, kind });
      const ofCode = layouts.filter(({ classId }) => classId >= firstId && classId < firstId + classesPerCode);
      const same = ofCode.find(({ coded }) => coded?.kind === kind);
      if (same !== undefined) return same;
      requireClassFits(layouts);
      const variant = kind === undefined ? 0 : Math.max(0, ...ofCode.map(({ classId }) => classId - firstId)) + 1;
      return { classId: codedClassId(code, variant), copies: fragmentCount(code), coded: { kind } };
    },
    options,
  );
}
