/** A fake SPIFFE Workload API on a Unix socket, whose responses a test sets. */

import { chmodSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Server, ServerCredentials, type ServerWritableStream, status } from '@grpc/grpc-js';
import { type WorkloadSvid, workloadMessage } from '../../../broker/client/workload-api/messages.ts';

interface Served {
  /** None: PERMISSION_DENIED, as SPIRE answers a process without a registration entry. */
  readonly svids?: readonly WorkloadSvid[];
  /** PEM by trust domain name, the SVIDs' own included. */
  readonly x509Bundles?: Readonly<Record<string, string>>;
  /** JWKS text by trust domain name. */
  readonly jwtBundles?: Readonly<Record<string, string>>;
  /** `spiffeId` is empty where the client names none. */
  readonly jwtSvid?: (audience: string, spiffeId: string) => string | Promise<string>;
}

const METHODS = ['FetchX509SVID', 'FetchX509Bundles', 'FetchJWTBundles', 'FetchJWTSVID'] as const;
type Method = (typeof METHODS)[number];
type Call = ServerWritableStream<{ audience: string[]; spiffeId: string }, object>;

const derOf = (pem: string): Buffer =>
  Buffer.concat(
    [...pem.matchAll(/BEGIN[^-]+-----([^-]+)/g)].map(([, text = '']) => Buffer.from(text, 'base64')),
  );
const byId = (bundles: [string, string][], encode: (text: string) => Buffer) =>
  Object.fromEntries(bundles.map(([name, text]) => [`spiffe://${name}`, encode(text)]));

export function x509SvidMessage(
  { spiffeId, certificate, key }: WorkloadSvid,
  bundle: string,
): { spiffeId: string; x509Svid: Buffer; x509SvidKey: Buffer; bundle: Buffer } {
  return { spiffeId, x509Svid: derOf(certificate), x509SvidKey: derOf(key), bundle: derOf(bundle) };
}

export class FakeWorkloadApi {
  readonly #directory = mkdtempSync(join(tmpdir(), 'agent-'));
  readonly #socket = join(this.#directory, 'api.sock');
  readonly address: string = `unix://${this.#socket}`;
  readonly #streams = new Map<Call, Method>();
  #served: Served = {};
  #server: Server | undefined;

  static async start(served: Served = {}): Promise<FakeWorkloadApi> {
    const agent = new FakeWorkloadApi();
    agent.set(served);
    await agent.listen();
    return agent;
  }

  get openStreams(): number {
    return this.#streams.size;
  }

  /** Replaces the given parts and updates every open stream. */
  set(served: Served): void {
    this.#served = { ...this.#served, ...served };
    for (const [call, method] of this.#streams) this.#answer(call, method);
  }

  /** Sends an arbitrary message to the open streams of `method`. */
  send(method: Method, message: object): void {
    for (const [call, its] of this.#streams) if (its === method) call.write(message);
  }

  endStreams(): void {
    for (const call of this.#streams.keys()) call.end();
    this.#streams.clear();
  }

  /** Stays down until `listen`. */
  crash(): void {
    this.#streams.clear();
    this.#server?.forceShutdown();
  }

  async listen(): Promise<void> {
    const server = new Server();
    this.#server = server;
    for (const method of METHODS) {
      const type = (suffix: string) => workloadMessage(method.slice('Fetch'.length) + suffix);
      server.register(
        `/SpiffeWorkloadAPI/${method}`,
        (call: Call) => void this.#serve(call, method),
        (message: object) => Buffer.from(type('Response').encode(message).finish()),
        (bytes) => type('Request').decode(bytes) as unknown as Call['request'],
        'serverStream',
      );
    }
    await new Promise((resolve, reject) =>
      server.bindAsync(this.address, ServerCredentials.createInsecure(), (error, port) =>
        error ? reject(error) : resolve(port),
      ),
    );
    // Accessible to every user, like a real agent's socket.
    chmodSync(this.#directory, 0o755);
    chmodSync(this.#socket, 0o777);
  }

  /**
   * Also listens on TCP, and returns that address. Over a Unix socket, java-spiffe sends the socket's path as
   * `:authority`, which Node's HTTP/2 rejects.
   */
  listenOnLoopback(): Promise<string> {
    return new Promise((resolve, reject) =>
      this.#server.bindAsync('127.0.0.1:0', ServerCredentials.createInsecure(), (error, port) =>
        error ? reject(error) : resolve(`tcp://127.0.0.1:${port}`),
      ),
    );
  }

  stop(): void {
    this.crash();
    rmSync(this.#directory, { recursive: true, force: true });
  }

  async #serve(call: Call, method: Method): Promise<void> {
    if (call.metadata.get('workload.spiffe.io')[0] !== 'true') {
      call.emit('error', { code: status.INVALID_ARGUMENT, details: 'security header missing from request' });
    } else if (method === 'FetchJWTSVID' && this.#served.jwtSvid !== undefined) {
      const { audience, spiffeId } = call.request;
      call.write({ svids: [{ spiffeId, svid: await this.#served.jwtSvid(audience.join(' '), spiffeId) }] });
      call.end();
    } else {
      this.#streams.set(call, method);
      call.on('cancelled', () => this.#streams.delete(call));
      this.#answer(call, method);
    }
  }

  #answer(call: Call, method: Method): void {
    const { svids = [], x509Bundles = {}, jwtBundles } = this.#served;
    const x509 = Object.entries(x509Bundles);
    const domainOf = ({ spiffeId }: WorkloadSvid): string => spiffeId.split('/')[2] ?? '';
    if (method === 'FetchX509SVID' && svids.length > 0) {
      call.write({
        svids: svids.map((svid) => x509SvidMessage(svid, x509Bundles[domainOf(svid)] ?? '')),
        federatedBundles: byId(
          x509.filter(([name]) => !svids.map(domainOf).includes(name)),
          derOf,
        ),
      });
    } else if (method === 'FetchX509Bundles' && x509.length > 0) {
      call.write({ bundles: byId(x509, derOf) });
    } else if (method === 'FetchJWTBundles' && jwtBundles !== undefined) {
      call.write({ bundles: byId(Object.entries(jwtBundles), (text) => Buffer.from(text)) });
    } else {
      this.#streams.delete(call);
      call.emit('error', { code: status.PERMISSION_DENIED, details: 'no identity issued' });
    }
  }
}
