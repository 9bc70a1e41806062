/** The actions of the admin API: one for each operation. Only the policies of access keys can name them. */
import { type OperationName, operationNames, operations } from '../../clients/admin/operations.ts';

export type AdminAction = `admin:${OperationName}`;

export const adminActions: readonly AdminAction[] = operationNames.map((name) => `admin:${name}` as const);

/** In a policy, this name stands for all operations that change nothing, including those of later versions. */
export const readOnlyGroup = 'admin:ReadOnly';

export const readOnlyActions: readonly AdminAction[] = operationNames
  .filter((name) => !operations[name].changes)
  .map((name) => `admin:${name}` as const);
