/** A gRPC client that owns its sockets. It lives here because the Workload API process reads only this folder. */

import { connect, type NetConnectOpts, type Socket } from 'node:net';
import { type ChannelCredentials, Client, type ClientOptions } from '@grpc/grpc-js';

/** How long an open connection has to deliver its GOAWAY. Node would wait for ever for the peer to close it. */
const CLOSE_GRACE_MS = 250;

/** Adds TLS, or nothing, to a TCP connection. */
interface SecureConnector {
  connect(socket: Socket): Promise<{ readonly socket: Socket }>;
}

/** Opens the connections to one address. `connect` resolves once the server has sent its HTTP/2 settings. */
interface Connector {
  connect(address: NetConnectOpts, secure: SecureConnector, options: unknown): Promise<unknown>;
  tcpConnect(): Promise<Socket>;
}

interface ChannelInternals {
  readonly internalChannel?: {
    readonly subchannelPool?: {
      getOrCreateSubchannel?(...settings: unknown[]): { readonly connector?: Partial<Connector> };
    };
  };
}

/**
 * grpc-js 1.14 sets no limit on connecting, leaves a connecting socket open when its channel closes, and dials once
 * more if that happens during a backoff. It has no option for a dialler, so this class replaces a private method.
 * With a version that lacks the method, it is an ordinary client.
 */
export class BoundedClient extends Client {
  readonly #connectLimitMs: number;
  readonly #connectors = new WeakSet<object>();
  readonly #dials = new Set<Dial>();
  #isClosed = false;

  /** @param connectLimitMs covers the TCP, TLS and HTTP/2 handshakes of each attempt */
  constructor(
    target: string,
    credentials: ChannelCredentials,
    connectLimitMs: number,
    options: ClientOptions = {},
  ) {
    // A shared subchannel could have another client's credentials, and `close` would end that client's connection.
    super(target, credentials, {
      ...options,
      'grpc.use_local_subchannel_pool': 1,
      'grpc.enable_http_proxy': 0,
    });
    this.#connectLimitMs = connectLimitMs;
    const pool = (this.getChannel() as ChannelInternals).internalChannel?.subchannelPool;
    if (typeof pool?.getOrCreateSubchannel !== 'function') return;
    const subchannelFor = pool.getOrCreateSubchannel.bind(pool);
    pool.getOrCreateSubchannel = (...settings) => {
      const subchannel = subchannelFor(...settings);
      if (isConnector(subchannel.connector)) this.#takeOver(subchannel.connector);
      return subchannel;
    };
  }

  /** Ends every socket of this client, and with them any call that is still running. */
  override close(): void {
    this.#isClosed = true;
    super.close();
    for (const dial of this.#dials) dial.close();
  }

  #takeOver(connector: Connector): void {
    if (this.#connectors.has(connector)) return;
    this.#connectors.add(connector);
    const shakeHands = connector.connect.bind(connector);
    connector.connect = (address, secure, options) => {
      if (this.#isClosed) return Promise.reject(new Error('the client is closed'));
      const dial = new Dial(address, () => this.#dials.delete(dial));
      this.#dials.add(dial);
      // A connector makes one attempt at a time.
      connector.tcpConnect = () => dial.connected;
      return dial.within(this.#connectLimitMs, shakeHands(address, dial.observe(secure), options));
    };
  }
}

function isConnector(connector: Partial<Connector> | undefined): connector is Connector {
  return typeof connector?.connect === 'function' && typeof connector.tcpConnect === 'function';
}

/** One attempt to connect, and the connection that results. */
class Dial {
  /** Never rejects: `within` reports a failure. */
  readonly connected: Promise<Socket>;
  readonly #failed: Promise<never>;
  /** The TLS socket once there is one, so that the HTTP/2 session learns of its end first. */
  #socket: Socket;
  #isEstablished = false;

  constructor(address: NetConnectOpts, onClose: () => void) {
    const socket = connect(address).once('close', onClose);
    this.#socket = socket;
    this.connected = new Promise((resolve) => socket.once('connect', () => resolve(socket)));
    // grpc-js does not notice a socket that is destroyed during the TLS handshake.
    this.#failed = new Promise((_, reject) => {
      socket.on('error', reject).once('close', () => reject(new Error('the connection was closed')));
    });
  }

  /** Returns a connector that works like `secure`, and passes its socket to this object. */
  observe(secure: SecureConnector): SecureConnector {
    const observed: SecureConnector = {
      connect: async (socket) => {
        const secured = await secure.connect(socket);
        this.#socket = secured.socket;
        return secured;
      },
    };
    return Object.setPrototypeOf(observed, secure);
  }

  /** Destroys the socket unless `handshakes` succeeds in time. */
  async within<T>(limitMs: number, handshakes: Promise<T>): Promise<T> {
    let timer: NodeJS.Timeout | undefined;
    const late = new Promise<never>((_, reject) => {
      timer = setTimeout(() => reject(new Error(`no answer within ${limitMs} ms`)), limitMs);
    });
    try {
      const transport = await Promise.race([handshakes, this.#failed, late]);
      this.#isEstablished = true;
      return transport;
    } catch (error) {
      this.#socket.destroy();
      throw error;
    } finally {
      clearTimeout(timer);
    }
  }

  close(): void {
    if (this.#isEstablished) setTimeout(() => this.#socket.destroy(), CLOSE_GRACE_MS).unref();
    else this.#socket.destroy();
  }
}
