/** The S3 permissions of an admin call's sender, for operations that learn their objects only while they run. */
import type { CallOptions } from '../../base/async/abort.ts';

/** The answers follow the policies as they were when the rights were read. */
export type BucketRights = {
  mayCreate(): boolean;
  mayList(prefix: string): boolean;
  /** Returns a permission that is missing to read the object with its tags, if there is one. */
  lacksToCopy(object: {
    readonly key: string;
    readonly tags?: Readonly<Record<string, string>> | undefined;
  }): string | undefined;
};

/** The bucket need not exist. */
export type RightsIn = (bucket: string, options: CallOptions) => Promise<BucketRights>;

/** The operator and full administrators have no `rightsIn`, because they could give themselves any permission. */
export type CallerOptions = CallOptions & { readonly rightsIn?: RightsIn | undefined };
