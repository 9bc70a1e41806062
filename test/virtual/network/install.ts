/** Replaces the network. Node's modules are changed in place, so third-party packages use the simulation too. */
import { syncBuiltinESMExports } from 'node:module';
import { installHttp } from './http.ts';
import { installListeners } from './listener.ts';
import { installNames } from './names.ts';
import { installSockets } from './sockets.ts';
import { installTls } from './tls.ts';

export function installNetwork(): void {
  installNames();
  installSockets();
  installListeners();
  installTls();
  installHttp();
  syncBuiltinESMExports();
}
