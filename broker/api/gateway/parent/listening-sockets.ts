/** Holds the gateways' sockets without accepting on them, so connections queue while a gateway is replaced. */

import { type AddressInfo, BoundSocket, Socket, SocketAddress } from 'node:net';
import { formatAddress, type ListenAddress } from '../../../common/config/values.ts';

/** The port cannot be bound, or a process exited before listening. */
export class GatewayError extends Error {
  override readonly name = 'GatewayError';
  /** The system error code, such as EADDRINUSE. */
  readonly code: string | undefined;

  constructor(message: string, code?: string) {
    super(message);
    this.code = code;
  }
}

/** `port` is never 0. */
export interface ListeningSocket extends ListenAddress {
  readonly descriptor: number;
  /** Closes this process's descriptor. Idempotent. */
  close(): void;
}

export function cannotListen(
  address: ListenAddress,
  cause: { code?: string | undefined; message: string },
): GatewayError {
  const where = formatAddress(address);
  return new GatewayError(
    cause.code === 'EADDRINUSE'
      ? `${where} is in use: another broker, or another program, listens there`
      : `cannot listen on ${where}: ${cause.message}`,
    cause.code,
  );
}

/** Binds without listening, so connections are refused until the first gateway listens. @throws GatewayError */
export function bindSocket({ host, port }: ListenAddress): ListeningSocket {
  try {
    const bound = new BoundSocket({ host, port });
    const open = new DisposableStack();
    open.defer(() => bound.close());
    const at = bound.address() as AddressInfo;
    return { host: at.address, port: at.port, descriptor: bound.fd(), close: () => open.dispose() };
  } catch (error) {
    throw cannotListen({ host, port }, error as NodeJS.ErrnoException);
  }
}

/** Wraps a socket inherited at startup. @throws GatewayError if the descriptor is not a TCP socket */
export function inheritSocket(descriptor: number): ListeningSocket {
  try {
    // The socket is used only to query its address.
    const socket = new Socket({ fd: descriptor, readable: false, writable: false });
    const at = socket.address();
    if (!('port' in at)) throw new Error('it has no port');
    return { host: at.address, port: at.port, descriptor, close: () => void socket.destroy() };
  } catch (error) {
    throw new GatewayError(`descriptor ${descriptor} is not a TCP socket: ${(error as Error).message}`);
  }
}

/** True if `socket` is bound to the address. Port 0 matches any port. */
export function isBoundTo(socket: ListenAddress, { host, port }: ListenAddress): boolean {
  const normal = (address: string): string =>
    new SocketAddress({ address, family: address.includes(':') ? 'ipv6' : 'ipv4' }).address;
  return normal(socket.host) === normal(host) && (port === 0 || port === socket.port);
}
