/** One listening socket for each address of lastmile.yaml: inherited where the process was started with it, otherwise bound. */

import {
  bindSocket,
  GatewayError,
  inheritSocket,
  isAt,
  type ListeningSocket,
} from '../../api/gateway/parent/listening-sockets.ts';
import { formatAddress } from '../../common/config/values.ts';
import type { LastmileConfig } from '../config/config.ts';

const LISTENERS = ['workloads', 'control', 'pages', 'publication', 'metrics'] as const;
type Listener = (typeof LISTENERS)[number];
export type Sockets = ReadonlyMap<Listener, ListeningSocket>;

export interface NamedDescriptor {
  /** A key under `listen`; with any other name the socket is recognised by its address. */
  readonly name: string;
  readonly descriptor: number;
}

/**
 * @param others what becomes of an address for which no socket was inherited
 * @throws GatewayError also for a socket that lastmile.yaml does not have: nothing listens where the configuration does not say so
 */
export function openSockets(
  listen: LastmileConfig['listen'],
  inherited: readonly NamedDescriptor[],
  others: 'bind' | 'refuse',
): Sockets {
  const addresses = { ...listen, pages: listen.pages?.address, publication: listen.publication?.address };
  const sockets = new Map<Listener, ListeningSocket>();
  using opened = new DisposableStack();
  const own = (socket: ListeningSocket) => opened.adopt(socket, () => socket.close());
  for (const { name, descriptor } of inherited) {
    const socket = own(inheritSocket(descriptor));
    const listener =
      LISTENERS.find((one) => one === name) ??
      LISTENERS.find((one) => addresses[one]?.port === socket.port && isAt(socket, addresses[one]));
    const address = listener && addresses[listener];
    if (listener === undefined || address === undefined || !isAt(socket, address) || sockets.has(listener))
      throw new GatewayError(
        `the broker was given a socket at ${formatAddress(socket)}, which is not what \`listen${listener === undefined ? '' : `.${listener}`}\` of lastmile.yaml says: make the two agree; an address changes only with a restart`,
      );
    sockets.set(listener, socket);
  }
  for (const listener of LISTENERS) {
    const address = addresses[listener];
    if (address === undefined || sockets.has(listener)) continue;
    if (others === 'refuse')
      throw new GatewayError(`\`listen.${listener}\` is new in lastmile.yaml: that takes a restart`);
    sockets.set(listener, own(bindSocket(address)));
  }
  opened.move();
  return sockets;
}

/** Only when this process will start no more gateways on them: the numbers of the descriptors go to other files. */
export function closeSockets(sockets: Sockets, except?: Listener): void {
  for (const [listener, socket] of sockets) if (listener !== except) socket.close();
}
