/** Starts the gateway processes of one listener and manages them as a group. */

import type { ChildUser, RestartPolicy } from '../../../../hsm-adapters/processes/child-process.ts';
import type { Place } from '../../../../policy/names/share.ts';
import type { Method } from '../../../base/methods.ts';
import type { ListenAddress } from '../../../common/config/values.ts';
import type { Log } from '../../../common/telemetry/log.ts';
import type { RequestTrace } from '../../../common/telemetry/traces/request-trace.ts';
import type { PageCall, PageResponse } from '../../../proto/page-calls.ts';
import type {
  GatewayConfiguration,
  GatewayLimits,
  GatewayRequest,
  Refusal,
  RefusedClient,
  RefusedPeer,
  ShedReason,
  TlsMaterial,
} from '../protocol.ts';
import { GatewayProcess, type SharedListenerState } from './gateway-process.ts';
import type { DrainOptions, ListenerProcessStatus } from './listener-process.ts';
import { bindSocket, GatewayError, type ListeningSocket } from './listening-sockets.ts';

/** Only the first call of `ok` or `fail` has an effect, and neither does after cancellation. */
export interface Responder {
  /** Present if tracing is on. The sampling decision for this request is made later. */
  readonly trace?: RequestTrace | undefined;
  ok(bytes: Uint8Array): void;
  /** Takes a gRPC code and an encoded google.rpc.Status. Omit `retryAfterMs` if the call must not be retried. */
  fail(code: number, message: string, statusBytes: Uint8Array, retryAfterMs?: number): void;
}

export interface Peer {
  /** `address:port`. */
  readonly peer: string;
  /** DER, leaf first, as the gateway reported it. The broker must still verify it. */
  readonly chain: readonly Buffer[];
}

/** Events arrive in the order in which the gateway saw them, so a connection's `onOpen` precedes its requests. */
export interface GatewayEvents {
  onOpen(connection: number, peer: Peer): void;
  /** Reports the connection's self-declared client software. See `clientOf`. */
  onClient?(connection: number, client: string): void;
  onClosed(connection: number): void;
  /** `request.payload` is a view into a larger buffer. Copy any part that you keep. */
  onRequest(request: GatewayRequest, reply: Responder): void;
  onCancel(reply: Responder): void;
  /** The request's connection got GOAWAY. Repeated until the request is answered. */
  onEndWait?(reply: Responder): void;
  /** Reports the connections refused for `reason` since the last report. */
  onRefused(reason: Refusal, count: number): void;
  /** Reports one refused connection in detail, at a limited rate. The text is untrusted and length-limited. */
  onRefusedPeer(peer: RefusedPeer): void;
  /** Reports each refused client that finished its handshake. No limit applies, so strangers cannot hide a workload. */
  onRefusedClient?: ((client: RefusedClient) => void) | undefined;
  /** Reports the calls that the gateway itself rejected since the last report. */
  onShed?: ((method: Method, reason: ShedReason, count: number) => void) | undefined;
  onPage?: ((call: PageCall) => Promise<PageResponse>) | undefined;
  /** The process that served the pages has exited, and the sign-in secrets that it saw may have leaked. */
  onPagesGone?: (() => void) | undefined;
}

export interface GatewayOptions extends GatewayEvents {
  readonly configuration: GatewayConfiguration;
  /** Selects a connection's allowance. `attested` is the ID of a self-signed connection. */
  readonly placeOf?: ((connection: number, attested: string | undefined) => Place) | undefined;
  /** Owned by the caller. If omitted, `startGateway` binds its own sockets and closes them on stop. */
  readonly socket?: ListeningSocket | undefined;
  readonly pagesSocket?: ListeningSocket | undefined;
  /** The processes accept no connection until `accept` is called. */
  readonly isWaiting?: boolean | undefined;
  /** The processes load their code at once, but listen only when this resolves, with its certificates. */
  readonly ready?: Promise<TlsMaterial> | undefined;
  /** The number of processes that share the port. */
  readonly count: number;
  readonly user: ChildUser | undefined;
  readonly root: string;
  readonly log: Log;
  readonly restartPolicy?: RestartPolicy | undefined;
}

export interface Gateway {
  readonly address: string;
  /** Stays the same when a process is replaced. */
  readonly port: number;
  readonly pagesPort: number | undefined;
  /** Makes the gateway close the connection, if it is still open. `onClosed` follows. */
  reject(connection: number, reason: string): void;
  /**
   * Reports that a self-signed connection has obtained or presented a valid credential. It then counts against
   * `spiffeId` and is no longer closed as unauthenticated. Only the first call for a connection has an effect, and
   * repeats are cheap.
   */
  attested(connection: number, spiffeId: string): void;
  /** Asks `placeOf` again for every open connection, and moves those whose answer has changed. */
  placeAll(): void;
  /** Closes connections that the new trust bundle rejects. Resolves when no process presents the old certificates. */
  renewCertificates(tls: TlsMaterial): Promise<void>;
  /** Resolves when every process enforces the new limits. */
  setLimits(limits: GatewayLimits): Promise<unknown>;
  processes(): readonly ListenerProcessStatus[];
  accept(): void;
  /** Starts draining. Resolves when every process has stopped accepting and has sent GOAWAY. */
  goAway(options: DrainOptions): Promise<void>;
  /** Stops accepting, lets calls finish within `maxDeadlineMs`, and stops the processes. */
  drain(): Promise<void>;
  /** Stops the processes immediately. After `goAway`, waits for them to exit instead. */
  stop(): Promise<void>;
}

/** Resolves once all gateways listen, and restarts any that exit. @throws GatewayError if one cannot start */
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
    const mayListen = options.ready?.then((tls) => {
      shared.tls = tls;
    });
    const shared: SharedListenerState = { options, tls: configuration.tls, socket, pagesSocket, mayListen };
    for (let i = 0; i < options.count; i++) processes.push(new GatewayProcess(shared, i));
    await Promise.all([mayListen, ...processes.map((process) => process.start())]);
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
      placeAll: () => {
        for (const process of processes) process.placeAll();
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
