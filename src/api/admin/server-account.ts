import type { AccessKey, Account } from '../../store/access/credentials.ts';

/** The root key and account id of a running server. They change when the site joins a group. */
export class ServerAccount {
  current: Account;
  /** Stores a root key for commands and later starts. Undefined if the root key is in the configuration. */
  readonly saveRootKey: ((key: AccessKey) => Promise<void>) | undefined;
  #onSwitch: ((account: Account) => void) | undefined;

  constructor(account: Account, saveRootKey: ServerAccount['saveRootKey']) {
    this.current = account;
    this.saveRootKey = saveRootKey;
  }

  switchTo(account: Account): void {
    this.current = account;
    this.#onSwitch?.(account);
  }

  /** Calls `act` now, and whenever the account changes. */
  onSwitch(act: (account: Account) => void): void {
    this.#onSwitch = act;
    act(this.current);
  }
}
