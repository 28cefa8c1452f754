/** Starts the gateway processes of one listener, and makes one group of them: listening, renewing, draining. */

import type { ChildUser, RestartPolicy } from '../../../../hsm-adapters/processes/child-process.ts';
import type { ListenAddress } from '../../../common/config/values.ts';
import type { Log } from '../../../common/telemetry/log.ts';
import type { RequestTrace } from '../../../common/telemetry/traces/request-trace.ts';
import type { Method } from '../../../proto/methods.ts';
import type { PageAnswer, PageCall } from '../../../proto/page-calls.ts';
import type {
  EdgeRequest,
  GatewayConfiguration,
  GatewayLimits,
  Refusal,
  RefusedPeer,
  ShedReason,
  TlsMaterial,
} from '../protocol.ts';
import { GatewayProcess, type Shared } from './gateway-process.ts';
import type { DrainOptions, ListenerProcessStatus } from './listener-process.ts';
import { bindSocket, GatewayError, type ListeningSocket } from './listening-sockets.ts';

/** A caller that waits. Exactly one of the two is called; what comes after that, or after a cancel, has no effect. */
export interface Responder {
  /** While requests are traced; whether this one is, is not decided yet. */
  readonly trace?: RequestTrace | undefined;
  /** @param bytes the response message, protobuf */
  ok(bytes: Uint8Array): void;
  /**
   * @param code gRPC's
   * @param statusBytes google.rpc.Status, protobuf, for `grpc-status-details-bin`
   * @param retryAfterMs the same call may be made again then; absent: it may not
   */
  fail(code: number, message: string, statusBytes: Uint8Array, retryAfterMs?: number): void;
}

export interface Peer {
  /** `address:port`. */
  readonly peer: string;
  /** DER, leaf first, as the gateway saw it: still to be verified. */
  readonly chain: readonly Buffer[];
}

/** Called in the order in which the gateway saw it happen: a connection's `onOpen` comes before its requests. */
export interface GatewayEvents {
  onOpen(connection: number, peer: Peer): void;
  /** Which client software the connection says it is: see `clientOf`. */
  onClient?(connection: number, client: string): void;
  onClosed(connection: number): void;
  /** `request.payload` is a view into a larger buffer: copy what is kept. */
  onRequest(request: EdgeRequest, reply: Responder): void;
  /** The caller of `reply` has gone: its work need not be done. */
  onCancel(reply: Responder): void;
  /** So many connections were refused for this reason since the last call. */
  onRefused(reason: Refusal, count: number): void;
  /** One of those, while there are few. Text of strangers, bounded. */
  onRefusedPeer(peer: RefusedPeer): void;
  /** So many calls were refused by the gateway itself since the last call. */
  onShed?: ((method: Method, reason: ShedReason, count: number) => void) | undefined;
  /** Something that the approvers' pages ask for. Absent where there are no pages. */
  onPage?: ((call: PageCall) => Promise<PageAnswer>) | undefined;
  /** The process that served the pages is gone: what it knew of sign-ins may be known to others. */
  onPagesGone?: (() => void) | undefined;
}

export interface GatewayOptions extends GatewayEvents {
  readonly configuration: GatewayConfiguration;
  /** Of the addresses in `configuration`, kept and closed by the caller. Without them they are bound here, until the gateways end. */
  readonly socket?: ListeningSocket | undefined;
  readonly pagesSocket?: ListeningSocket | undefined;
  /** The processes accept no connection until `accept` is called. */
  readonly isWaiting?: boolean | undefined;
  /** Processes that share the port. */
  readonly count: number;
  /** What they become; undefined: user ids are shared. */
  readonly user: ChildUser | undefined;
  /** The directory that holds `broker/` and `hsm-adapters/`. */
  readonly root: string;
  readonly log: Log;
  readonly restartPolicy?: RestartPolicy | undefined;
}

export interface Gateway {
  readonly address: string;
  /** Stays the same when a process is replaced. */
  readonly port: number;
  /** Of the approvers' pages. */
  readonly pagesPort: number | undefined;
  /** The gateway closes that connection, and `onClosed` follows. Does nothing when it is gone. */
  reject(connection: number, reason: string): void;
  /**
   * A connection with a self-signed certificate has been issued a credential, or has shown a valid one: from now on it counts
   * under `spiffeId`, and is not closed as a stranger's. The first call for a connection decides; further ones cost nothing.
   */
  attested(connection: number, spiffeId: string): void;
  /**
   * For new connections; open ones that the new trust bundle does not accept are ended. Resolves when no process is left
   * that shows the old ones.
   */
  renewCertificates(tls: TlsMaterial): Promise<void>;
  /** Resolves when every process goes by them. */
  setLimits(limits: GatewayLimits): Promise<unknown>;
  processes(): readonly ListenerProcessStatus[];
  accept(): void;
  /** Begins to drain. Resolves when no process accepts any more, and each has sent GOAWAY to its clients. */
  goAway(options: DrainOptions): Promise<void>;
  /** Stops accepting, lets calls finish within `maxDeadlineMs`, and ends the processes. */
  drain(): Promise<void>;
  /** Ends the processes now; after `goAway`, waits for their end. */
  stop(): Promise<void>;
}

/**
 * Starts the gateways of one listener and keeps them running. Resolves once all of them listen.
 *
 * @throws GatewayError when the port cannot be had, or a process dies before it listens
 */
export async function startGateway(options: GatewayOptions): Promise<Gateway> {
  if (options.count < 1) throw new GatewayError('a listener needs at least one gateway');
  const { configuration } = options;
  const ownSockets = new DisposableStack();
  const bind = (address: ListenAddress) => ownSockets.adopt(bindSocket(address), (own) => own.close());
  const processes: GatewayProcess[] = [];
  const stop = async (): Promise<void> => {
    await Promise.all(processes.map((process) => process.stop()));
    ownSockets.dispose();
  };
  const goAway = async (how: DrainOptions): Promise<void> => {
    await Promise.all(processes.map((process) => process.goAway(how)));
  };
  try {
    const { socket = bind(configuration), pagesSocket = configuration.pages && bind(configuration.pages) } =
      options;
    const shared: Shared = { options, tls: configuration.tls, socket, pagesSocket };
    for (let i = 0; i < options.count; i++) processes.push(new GatewayProcess(shared, i));
    await Promise.all(processes.map((process) => process.start()));
    return {
      address: socket.host,
      port: socket.port,
      pagesPort: pagesSocket?.port,
      reject: (connection, reason) => {
        for (const process of processes) process.reject(connection, reason);
      },
      attested: (connection, spiffeId) => {
        for (const process of processes) process.attested(connection, spiffeId);
      },
      renewCertificates: async (tls) => {
        shared.tls = tls;
        await Promise.all(processes.map((process) => process.renewCertificates(tls)));
      },
      setLimits: (limits) => Promise.all(processes.map((process) => process.setLimits(limits))),
      processes: () => processes.map((process) => process.status()),
      accept: () => {
        for (const process of processes) process.accept();
      },
      goAway,
      drain: () => goAway({}).then(stop),
      stop,
    };
  } catch (error) {
    await stop();
    throw error;
  }
}
