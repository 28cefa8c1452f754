/** Paths of the servers that `deploy/bootstrap.sh --tools` unpacks, or else of the machine's own. */

import { existsSync } from 'node:fs';
import { machine } from 'node:os';
import { join } from 'node:path';

const UNPACKED = join(import.meta.dirname, '../../node_modules/.servers');

const server = (name: string, folder = '/usr/sbin'): string => {
  const unpacked = join(UNPACKED, folder, name);
  return existsSync(unpacked) ? unpacked : join(folder, name);
};

export const NGINX = server('nginx');
export const APACHE = server('apache2');
export const APACHE_MODULES = join(APACHE, '../../lib/apache2/modules');
export const HAPROXY = server('haproxy');
export const KNOT = {
  knotd: server('knotd'),
  knotc: server('knotc'),
  keymgr: server('keymgr'),
  kdig: server('kdig', '/usr/bin'),
};
export const FORT = server('fort', '/usr/bin');
/** Under root, create /run/sshd first, as its service unit would. */
export const SSHD = server('sshd');
/** Add this to a server's environment: it finds the libraries that were unpacked with it. */
export const SERVER_ENV = { LD_LIBRARY_PATH: join(UNPACKED, `usr/lib/${machine()}-linux-gnu`) };
