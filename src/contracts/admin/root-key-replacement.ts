/** What an operator has to do after `replaceRootKey`, and what will then happen. */
export type RootKeyReplacement = {
  readonly accessKeyId: string;
  /** False if the site runs with this key already, and nothing is left to do. */
  readonly needsRestart: boolean;
  /** Whether the call has ended an earlier one by naming the old secret, which therefore stays valid. */
  readonly isWithdrawn: boolean;
  /** Whether the next start finds the key by itself. Otherwise it must be put into the configuration. */
  readonly isSaved: boolean;
  /** If several nodes each store the root key: their names. The call must be made on every one of them. */
  readonly nodes?: readonly string[];
  /** The keys and roles that the restart will disable. */
  readonly adminKeys: readonly { readonly accessKeyId: string; readonly name: string }[];
  /** The other sites of the group, which need the same secret. */
  readonly otherSites: readonly string[];
};
