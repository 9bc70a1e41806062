/** This node's listener for other sites, and the list of the addresses of all nodes. */
import type { CallOptions } from '../../../base/async/abort.ts';
import { Semaphore } from '../../../base/async/semaphore.ts';
import { equalBytes } from '../../../base/bytes.ts';
import { type Address, printAddress } from '../../../base/config/value.ts';
import { selfOf } from '../../../store/catalog/records/group.ts';
import { collectRecords } from '../../../store/catalog/stored.ts';
import type { GroupRecords } from './group-records.ts';
import { siteListenerCodec, siteListenerKey, siteListenerRange } from './records.ts';
import { withSite } from './site-list.ts';
import type { PeerListener } from './wire/listen.ts';

export class SiteListener {
  readonly #records: GroupRecords;
  readonly #listen: (address: Address) => Promise<PeerListener>;
  readonly #lock = new Semaphore('listener for sites', 1, 1_000);
  #open: { readonly listening: PeerListener; readonly address: string } | undefined;

  constructor(records: GroupRecords, listen: (address: Address) => Promise<PeerListener>) {
    this.#records = records;
    this.#listen = listen;
  }

  /** Starts to listen if necessary, and returns the address that other sites call. */
  async open(options: CallOptions): Promise<string> {
    const { kv, node = '' } = this.#records.deps;
    using _ = await this.#lock.acquire(1, options);
    this.#open ??= await this.#start(options);
    const { listening, address } = this.#open;
    const value = siteListenerCodec.encode({ node, address, port: listening.address.port });
    const key = siteListenerKey(node);
    const stored = await kv.get(key, options);
    if (stored === undefined || !equalBytes(stored.value, value)) await kv.commit({ put: [{ key, value }] }, options);
    return address;
  }

  get isOpen(): boolean {
    return this.#open !== undefined;
  }

  async close(): Promise<void> {
    using _ = await this.#lock.acquire();
    const listening = this.#open?.listening;
    this.#open = undefined;
    await listening?.close();
  }

  /** Returns the addresses of all nodes that have listened and were not forgotten, including those that are down. */
  async readAddresses(options: CallOptions): Promise<string[]> {
    const { node = '', nodes } = this.#records.deps;
    const names = new Set([node, ...nodes().map(({ name }) => name)]);
    const all = await this.#readAll(options);
    return [...new Set(all.filter((each) => names.has(each.node)).map(({ address }) => address))];
  }

  /** Whether every node that is up has listened for other sites. */
  async hasAllNodes(options: CallOptions): Promise<boolean> {
    const known = new Set((await this.#readAll(options)).map(({ node }) => node));
    return this.#records.deps.nodes().every(({ name, isLive }) => !isLive || known.has(name));
  }

  /** Writes the addresses into this site's own entry in the list of sites. */
  async publish(options: CallOptions): Promise<void> {
    const addresses = await this.readAddresses(options);
    const group = (await this.#records.read(options))?.record;
    if (group === undefined || selfOf(group).addresses.join() === addresses.join()) return;
    await this.#records.change((state) => withSite(state.group, state.group.self, { addresses }), options);
  }

  async #start(options: CallOptions) {
    const { findAddresses, node = '', log } = this.#records.deps;
    const { listen, address } = await findAddresses(options);
    const all = listen.port === 0 ? await this.#readAll(options) : [];
    // After `catalog migrate`, a node takes over the port of the store that it was before.
    const port = (all.find((each) => each.node === node) ?? all.find((each) => each.node === ''))?.port;
    // If another program has taken the old port, the other sites learn the new one from this site's greetings.
    const again = port === undefined ? undefined : await this.#listen({ ...listen, port }).catch(() => undefined);
    const listening = again ?? (await this.#listen(listen));
    const text = printAddress({ host: address.host, port: address.port || listening.address.port });
    log.info('Listening for other sites.', { address: text });
    return { listening, address: text };
  }

  #readAll(options: CallOptions) {
    return collectRecords(this.#records.deps.kv, siteListenerCodec, siteListenerRange, options);
  }
}
