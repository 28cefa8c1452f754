/** Opens a listening socket for each address in lastmile.yaml, using an inherited socket if there is one. */

import {
  bindSocket,
  GatewayError,
  inheritSocket,
  isBoundTo,
  type ListeningSocket,
} from '../../api/gateway/parent/listening-sockets.ts';
import { formatAddress } from '../../common/config/values.ts';
import type { LastmileConfig } from '../config/config.ts';

const LISTENERS = ['workloads', 'control', 'pages', 'publication', 'metrics'] as const;
type Listener = (typeof LISTENERS)[number];
export type Sockets = ReadonlyMap<Listener, ListeningSocket>;

export interface NamedDescriptor {
  /** A key under `listen`. A socket with any other name is matched by its address. */
  readonly name: string;
  readonly descriptor: number;
}

/** `others` handles addresses with no inherited socket. @throws GatewayError, also for an unmatched inherited socket */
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
      LISTENERS.find((one) => addresses[one]?.port === socket.port && isBoundTo(socket, addresses[one]));
    const address = listener && addresses[listener];
    if (
      listener === undefined ||
      address === undefined ||
      !isBoundTo(socket, address) ||
      sockets.has(listener)
    )
      throw new GatewayError(
        `the broker was given a socket at ${formatAddress(socket)}, which does not match \`listen${listener === undefined ? '' : `.${listener}`}\` in lastmile.yaml: make the two agree; an address changes only with a restart`,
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

/** Call only when this process will start no more gateways on the sockets, because descriptors get reused. */
export function closeSockets(sockets: Sockets, except?: Listener): void {
  for (const [listener, socket] of sockets) if (listener !== except) socket.close();
}
