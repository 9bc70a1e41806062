/** Starts a site in this process that other sites reach only through a proxy. */
import { freePorts } from '../../tools/engines/child.ts';
import { TestSite } from './joined-sites.ts';
import { TcpProxy } from './tcp-proxy.ts';

export async function startBehindProxy(running: AsyncDisposableStack, name: string) {
  const [port = 0] = await freePorts(1);
  const proxy = running.adopt(await TcpProxy.start(port), (each) => each.close());
  const addresses = { siteListen: `127.0.0.1:${port}`, siteAddress: `127.0.0.1:${proxy.address.port}` };
  return { proxy, site: running.use(await TestSite.start(name, addresses)) };
}
