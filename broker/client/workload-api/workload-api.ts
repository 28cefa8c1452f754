/** A SPIFFE Workload API client that watches SVIDs and bundles across agent restarts, and fetches JWT-SVIDs. */

import { isIP } from 'node:net';
import { credentials, Metadata, type StatusObject, status } from '@grpc/grpc-js';
import { backoffMs } from '../../common/backoff.ts';
import { BoundedClient } from './bounded-client.ts';
import {
  type Bundles,
  readJwtBundles,
  readJwtSvid,
  readX509Bundles,
  readX509Context,
  workloadMessage,
  type X509Context,
} from './messages.ts';

/**
 * The kind of failure:
 * - `address`: the address is malformed.
 * - `away`: the agent is unreachable or ended the stream.
 * - `denied`: the agent has no identity for this process.
 * - `malformed`: a response was invalid and was discarded.
 * - `unsupported`: the agent rejects the method, so it is not retried.
 */
type Fault = 'address' | 'away' | 'denied' | 'malformed' | 'unsupported';

export class WorkloadApiError extends Error {
  override readonly name: string = 'WorkloadApiError';
  readonly fault: Fault;

  constructor(fault: Fault, message: string) {
    super(message);
    this.fault = fault;
  }
}

/** The callbacks must not throw. The watch continues after any error except `unsupported`. */
interface Watcher<T> {
  readonly onUpdate: (update: T) => void;
  readonly onError: (error: WorkloadApiError) => void;
}

/** Leaves time for a second attempt within the default deadline of the SDK's `connect`. */
const CONNECT_LIMIT_MS = 4000;
const RETRY = { firstMs: 50, longestMs: 5000, jitter: 0.5 };
const asIs = (bytes: Buffer): Buffer => bytes;

/** Opens a separate connection for each call. A watch keeps the process alive until `close`. */
export class WorkloadApi {
  readonly #name: string;
  readonly #target: string;
  readonly #closed = new AbortController();

  /** Takes `unix:///path` or `tcp://IP:port` (SPIFFE Workload Endpoint, section 4). @throws WorkloadApiError */
  constructor(address: string) {
    this.#name = `the Workload API at ${address}`;
    this.#target = grpcTarget(address);
  }

  watchX509Svids(watcher: Watcher<X509Context>): void {
    this.#watch('FetchX509SVID', readX509Context, watcher);
  }

  /** Bundles in PEM. */
  watchX509Bundles(watcher: Watcher<Bundles>): void {
    this.#watch('FetchX509Bundles', readX509Bundles, watcher);
  }

  /** Bundles as JWKS text. */
  watchJwtBundles(watcher: Watcher<Bundles>): void {
    this.#watch('FetchJWTBundles', readJwtBundles, watcher);
  }

  /** Uses the default identity if `spiffeId` is empty. Does not retry. @throws WorkloadApiError */
  fetchJwtSvid(audience: string, signal: AbortSignal, spiffeId = ''): Promise<string> {
    const request = workloadMessage('JWTSVIDRequest')
      .encode({ audience: [audience], spiffeId })
      .finish();
    return new Promise((onUpdate, onError) => {
      this.#call('FetchJWTSVID', Buffer.from(request), readJwtSvid, { onUpdate, onError }, signal).then(
        onError,
        onError,
      );
    });
  }

  /** Ends all watches. No callback runs afterwards. */
  close(): void {
    this.#closed.abort();
  }

  #watch<T>(method: string, read: (bytes: Buffer) => T, watcher: Watcher<T>): void {
    const { signal } = this.#closed;
    let timer: NodeJS.Timeout | undefined;
    signal.addEventListener('abort', () => clearTimeout(timer));
    const follow = async (earlierRetries: number): Promise<void> => {
      const startedAt = performance.now();
      const error = await this.#call(method, Buffer.alloc(0), read, watcher, signal);
      if (signal.aborted) return;
      // Reset the backoff only after a long-lived stream, so that an agent that keeps disconnecting causes no tight
      // loop.
      const retries = performance.now() - startedAt > RETRY.longestMs ? 0 : earlierRetries;
      const again = (): void => void follow(retries + 1);
      if (error.fault !== 'unsupported') timer = setTimeout(again, backoffMs(RETRY, retries));
      watcher.onError(error);
    };
    void follow(0);
  }

  /** Resolves with the reason that the call ended. On the wire, a unary call is a stream of one response. */
  async #call<T>(
    method: string,
    request: Buffer,
    read: (bytes: Buffer) => T,
    watcher: Watcher<T>,
    signal: AbortSignal,
  ): Promise<WorkloadApiError> {
    if (signal.aborted) return this.#ended({ code: status.CANCELLED, details: 'cancelled' });
    const client = new BoundedClient(this.#target, credentials.createInsecure(), CONNECT_LIMIT_MS);
    const metadata = new Metadata();
    metadata.set('workload.spiffe.io', 'true');
    const stream = client.makeServerStreamRequest(
      `/SpiffeWorkloadAPI/${method}`,
      asIs,
      asIs,
      request,
      metadata,
    );
    const cancel = (): void => stream.cancel();
    signal.addEventListener('abort', cancel);
    stream.on('data', (bytes: Buffer) => {
      if (signal.aborted) return;
      let update: T;
      try {
        update = read(bytes);
      } catch (error) {
        const text = `a response from ${this.#name} was discarded: ${(error as Error).message}`;
        watcher.onError(new WorkloadApiError('malformed', text));
        return;
      }
      watcher.onUpdate(update);
    });
    const end = await new Promise<Pick<StatusObject, 'code' | 'details'>>((resolve) => {
      stream.on('error', resolve);
      stream.on('end', () => resolve({ code: status.OK, details: 'it ended the stream' }));
    });
    signal.removeEventListener('abort', cancel);
    client.close();
    return this.#ended(end);
  }

  #ended({ code, details }: Pick<StatusObject, 'code' | 'details'>): WorkloadApiError {
    if (code === status.PERMISSION_DENIED)
      return new WorkloadApiError('denied', `${this.#name} has no identity for this process: ${details}`);
    if (code === status.UNIMPLEMENTED || code === status.INVALID_ARGUMENT)
      return new WorkloadApiError('unsupported', `${this.#name} refuses the request: ${details}`);
    // Extract the socket error from grpc-js's longer message.
    const why = /connect E[A-Z]+|no answer within \d+ ms/.exec(details)?.[0] ?? details;
    return new WorkloadApiError('away', `${this.#name} does not answer: ${why}`);
  }
}

function grpcTarget(address: string): string {
  const [, path] = /^unix:(?:\/\/)?(\/[^/?#][^?#]*)$/.exec(address) ?? [];
  if (path !== undefined) return `unix:${path}`;
  const [, v6 = '', v4 = '', port] = /^tcp:\/\/(?:\[(.+)\]|([\d.]+)):([1-9]\d{0,4})$/.exec(address) ?? [];
  if (Number(port) <= 65535 && isIP(v4) === 4) return `ipv4:${v4}:${port}`;
  if (Number(port) <= 65535 && isIP(v6) === 6) return `ipv6:[${v6}]:${port}`;
  throw new WorkloadApiError(
    'address',
    `\`${address}\` is not the address of a Workload API: write unix:///path or tcp://IP:port`,
  );
}
