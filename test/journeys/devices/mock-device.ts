/** The base of the mock devices: a loopback server that a vendor's unchanged PKCS#11 module talks to. */

import { once } from 'node:events';
import type { IncomingMessage, Server, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import { buffer } from 'node:stream/consumers';
import { freePort } from '../../fakes/network/free-port.ts';
import type { Site } from '../harness/site.ts';
import type { DeviceKey } from './device-key.ts';

export interface Reply {
  readonly status: number;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: string | Buffer;
}

export abstract class MockDevice {
  /** Also the name of the vendor's page in docs/hsm. */
  abstract readonly profile: string;
  abstract readonly pin: string;
  /** The ordinary states in which the device serves no request. */
  abstract readonly outages: readonly string[];
  /** True if its refusal of a PIN can be temporary, and locks nobody out. */
  readonly neverLocks: boolean = false;
  /** Logins that reached the device with a wrong PIN. */
  failedLogins = 0;
  isStorageFull = false;
  /** The names of keys that the device refuses to use, for lack of permission. */
  readonly forbidden = new Set<string>();
  /** Awaited before each answer. */
  beforeAnswer: (() => Promise<void>) | undefined;
  protected outage: string | undefined;
  protected port = 0;
  #server: Server | undefined;
  readonly #sockets = new Set<Socket>();

  /** Replacements for the example values in the module configuration on the vendor's page. */
  abstract get placeholders(): Readonly<Record<string, string>>;
  abstract get objectCount(): number;
  /** Creates a key for one JOSE algorithm, as the vendor's tools would. */
  abstract addKey(name: string, algorithm: string): DeviceKey | Promise<DeviceKey>;
  /** Installs what the module needs on the site to reach the started device. */
  attachTo?(site: Site): void;
  protected abstract createServer(): Server | Promise<Server>;
  protected abstract respond(request: IncomingMessage, body: Buffer): Reply;

  async start(): Promise<void> {
    this.port ||= await freePort();
    this.#server ??= (await this.createServer())
      .on('request', (request, response) => this.#serve(request, response))
      .on('connection', (socket: Socket) =>
        this.#sockets.add(socket.on('close', () => this.#sockets.delete(socket))),
      );
    // Only a test closes idle connections, so that the clock causes no failure.
    this.#server.keepAliveTimeout = 0;
    if (!this.#server.listening) await once(this.#server.listen(this.port, '127.0.0.1'), 'listening');
  }

  async stop(): Promise<void> {
    if (!this.#server?.listening) return;
    const closed = once(this.#server.close(), 'close');
    for (const socket of this.#sockets) socket.destroy();
    await closed;
  }

  /** Simulates the device's idle timeout. */
  expireSessions(): void {
    this.#server?.closeIdleConnections();
  }

  async beginOutage(outage: string): Promise<void> {
    this.outage = outage;
    if (outage === 'refusing connections') await this.stop();
  }

  /** Clears every injected fault. */
  async recover(): Promise<void> {
    this.outage = undefined;
    this.isStorageFull = false;
    this.forbidden.clear();
    await this.start();
  }

  async #serve(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const received = await buffer(request).catch(() => undefined);
    if (received === undefined) return;
    await this.beforeAnswer?.();
    const { status, headers, body = '' } = this.respond(request, received);
    response.writeHead(status, { ...headers, 'content-length': Buffer.byteLength(body) }).end(body);
  }
}
