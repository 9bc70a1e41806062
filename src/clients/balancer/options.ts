/** The options of `copyset balancer`. */
import { option, optional } from '../../base/config/option.ts';
import {
  address,
  anyText,
  hostName,
  integer,
  list,
  oneOf,
  path,
  switchValue,
  type ValueType,
} from '../../base/config/value.ts';
import { inTopic } from '../../contracts/options/topics.ts';

const interfaceName: ValueType<string> = {
  form: 'NAME',
  read: (text) => (/^[\w.-]{1,15}$/.test(text) ? text : undefined),
  print: String,
};

/** The name goes into a URL in a file that root reads. */
const checkedBucket: ValueType<string> = {
  form: 'BUCKET',
  read: (text) => (/^[a-z0-9.-]{3,63}$/.test(text) ? text : undefined),
  print: String,
};

export const balancerOptions = inTopic('Load balancers', {
  balancerListen: {
    ...optional(address, 'address for clients; by default port 443 with TLS, else 8080. For LVS, the shared address'),
    flag: 'listen',
  },
  balancerPolicy: {
    ...option(
      oneOf('round-robin', 'weighted', 'least-connections', 'object-hash'),
      'weighted',
      'how the load balancer chooses a node',
    ),
    flag: 'policy',
  },
  balancerCert: {
    ...optional(path, 'certificate with its chain (PEM) that nginx or HAProxy shows to clients'),
    flag: 'tlsCert',
  },
  balancerKey: { ...optional(path, 'private key (PEM), unless it is in the file of the certificate'), flag: 'tlsKey' },
  nodeCertName: optional(hostName, 'if the nodes use TLS, a name that all their certificates contain'),
  nodeCa: option(
    path,
    '/etc/ssl/certs/ca-certificates.crt',
    'authorities (PEM) that sign the certificates of the nodes',
  ),
  secondSite: option(
    list(anyText('URL')),
    [],
    'admin API of nodes of the other site of a protected pair; HAProxy sends the clients to the active site',
  ),
  checkedBucket: {
    ...optional(
      checkedBucket,
      'if the two sites are not a protected pair, clients go to the one that serves this bucket',
    ),
    flag: 'bucket',
  },
  interface: optional(interfaceName, 'network interface of the LVS directors'),
  routerId: optional(
    integer(1, 255),
    'the VRRP id of the LVS directors, unique in their network; by default the last number of the shared address',
  ),
  file: optional(path, 'check the configuration, write it to this file and reload the load balancer'),
  reload: optional(
    anyText('COMMAND'),
    'shell command that reloads it; by default `systemctl reload-or-restart SERVICE`',
  ),
  watch: option(switchValue, false, 'keep running, and update the file whenever the nodes change'),
});
