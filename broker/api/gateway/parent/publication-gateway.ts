/**
 * The broker side of the publication gateway. It pushes documents and accepts only counts and tile paths. The broker
 * never blocks on the gateway: one that does not acknowledge is replaced, and its successor gets the documents at the
 * next `vouch`.
 */

import type { ChildUser } from '../../../../hsm-adapters/processes/child-process.ts';
import { publicationFlags } from '../../../../hsm-adapters/processes/isolation.ts';
import type { Log } from '../../../common/telemetry/log.ts';
import type { SendCertificateUpdate } from '../../../proto/certificate-update.ts';
import type { StaticDocument } from '../../../proto/static-document.ts';
import {
  GatewayFrame,
  type GatewayLimits,
  MAX_DOCUMENTS_BYTES,
  PUBLICATION_HTTP_STATUSES,
  type PublicationConfiguration,
  type PublicationHttpStatus,
  type Refusal,
  type TlsMaterial,
} from '../protocol.ts';
import {
  type DrainOptions,
  ListenerProcess,
  type ListenerProcessStatus,
  ProtocolError,
} from './listener-process.ts';
import { bindSocket, type ListeningSocket } from './listening-sockets.ts';
import { LogFileHandler, type ReadLogFile } from './log-file-handler.ts';

/** Document bytes per frame. Must stay below `MAX_FRAME_BYTES`. */
const PART_BYTES = 1 << 20;
/** Limits how long an unresponsive process can keep serving a withdrawn document. */
const ACK_TIMEOUT_MS = 10_000;
/** A healthy process loads new documents well within this time. */
const LOADING_MS = 5_000;
const DRAIN_MS = 1_000;

interface PublicationGatewayOptions {
  readonly configuration: Omit<PublicationConfiguration, 'tls'>;
  /** Owned by the caller. If omitted, this class binds its own socket and closes it in `stop`. */
  readonly socket?: ListeningSocket | undefined;
  readonly isWaiting?: boolean | undefined;
  readonly tls: TlsMaterial;
  readonly user: ChildUser | undefined;
  readonly root: string;
  readonly log: Log;
  readonly readLogFile?: ReadLogFile | undefined;
  /** Reports the responses with this status since the last report. */
  readonly onAnswered: (answer: PublicationHttpStatus, count: number) => void;
  readonly onRefused: (reason: Refusal, count: number) => void;
}

export class PublicationGateway {
  readonly #options: PublicationGatewayOptions;
  readonly #process: ListenerProcess;
  #tls: TlsMaterial;
  readonly #socket: ListeningSocket;
  /** The JSON of the most recently published documents. */
  #latest: Buffer | undefined;
  #unacknowledged: { readonly documents: Buffer; readonly limit: NodeJS.Timeout } | undefined;
  #served: Buffer | undefined;
  #loadedBy = 0;
  #whenCurrent: (() => void)[] = [];
  #logFiles: LogFileHandler | undefined;
  #outlet: SendCertificateUpdate | undefined;
  #updated: ((dropped: number | undefined) => void) | undefined;

  /** @throws GatewayError if the address cannot be bound */
  constructor(options: PublicationGatewayOptions) {
    const { configuration, user, root, log } = options;
    this.#options = options;
    this.#tls = options.tls;
    this.#socket = options.socket ?? bindSocket(configuration);
    this.#process = new ListenerProcess({
      role: 'publication-gateway',
      name: 'publication-gateway',
      program: 'broker/api/gateway/child/publication/publication',
      flags: publicationFlags(root),
      user,
      root,
      log,
      maxDeadlineMs: DRAIN_MS,
      tls: () => this.#tls,
      configure: () => ({ ...configuration, port: this.#socket.port, tls: this.#tls }),
      sockets: [this.#socket],
      isWaiting: options.isWaiting,
      onRefused: options.onRefused,
      onFrame: (type, id, payload) => this.#frame(type, id, payload),
      onExit: () => this.#exited(),
    });
  }

  /** Resolves to the port, which stays the same across restarts. @throws GatewayError if the gateway cannot listen */
  async start(): Promise<number> {
    await this.#process.start();
    return this.#socket.port;
  }

  /** Resolves when no older document is served. Throws, keeping the previous documents, if these are too large. */
  publish(documents: readonly StaticDocument[]): Promise<void> {
    const wanted = Buffer.from(JSON.stringify(documents));
    if (wanted.length > MAX_DOCUMENTS_BYTES)
      throw new Error(
        `the documents to publish are ${wanted.length} bytes long, more than the gateway accepts`,
      );
    if (this.isCurrent) this.#loadedBy = performance.now() + LOADING_MS;
    this.#latest = wanted;
    const current = new Promise<void>((resolve) => this.#whenCurrent.push(resolve));
    this.#sendLatest();
    return current;
  }

  /** Call every few seconds. Without it, served documents expire and a restarted process serves nothing. */
  vouch(): void {
    if (this.isCurrent) this.#process.send(GatewayFrame.Vouched, 0);
    else this.#sendLatest();
  }

  /** Returns the listening process's channel for CRL and certificate updates. A new process has no certificates. */
  outlet(): SendCertificateUpdate | undefined {
    if (!this.#process.isListening) return undefined;
    const sendUpdate: SendCertificateUpdate = async (update) => {
      if (this.#outlet !== sendUpdate) return undefined;
      const limit = this.#startAckTimeout();
      const dropped = await new Promise<number | undefined>((resolve) => {
        this.#updated = resolve;
        this.#process.send(GatewayFrame.Update, 0, Buffer.from(JSON.stringify(update)));
      });
      this.#updated = undefined;
      clearTimeout(limit);
      return dropped;
    };
    this.#outlet ??= sendUpdate;
    return this.#outlet;
  }

  get isCurrent(): boolean {
    return this.#latest !== undefined && this.#served === this.#latest;
  }

  /** How much longer the process may take to load a routine change. Not positive if it is late, or serves nothing. */
  get loadingMs(): number {
    return this.#served === undefined ? 0 : this.#loadedBy - performance.now();
  }

  renewCertificates(tls: TlsMaterial): Promise<void> {
    this.#tls = tls;
    return this.#process.renewCertificates(tls);
  }

  setLimits(limits: GatewayLimits): Promise<void> {
    return this.#process.setLimits({ ...limits, maxDeadlineMs: DRAIN_MS });
  }

  processes(): readonly ListenerProcessStatus[] {
    return [this.#process.status()];
  }

  accept(): void {
    this.#process.accept();
  }

  async drain(options?: DrainOptions): Promise<void> {
    await this.#process.drain(options);
    await this.stop();
  }

  async stop(): Promise<void> {
    await this.#process.stop();
    if (this.#options.socket === undefined) this.#socket.close();
  }

  #sendLatest(): void {
    // Send one set at a time. If several are published meanwhile, only the newest is sent next.
    if (!this.#process.isListening || this.#latest === undefined || this.#unacknowledged !== undefined)
      return;
    const documents = this.#latest;
    this.#unacknowledged = { documents, limit: this.#startAckTimeout() };
    const parts = Math.ceil(documents.length / PART_BYTES);
    for (let part = 0; part < parts; part++)
      this.#process.send(
        GatewayFrame.Documents,
        parts - 1 - part,
        documents.subarray(part * PART_BYTES, (part + 1) * PART_BYTES),
      );
  }

  #startAckTimeout(): NodeJS.Timeout {
    const kill = (): void =>
      this.#process.kill(new Error('did not acknowledge the published documents in time'));
    return setTimeout(kill, ACK_TIMEOUT_MS).unref();
  }

  #openLogFiles(): LogFileHandler {
    const handler = new LogFileHandler(this.#options.readLogFile, (status, content) => {
      if (this.#logFiles === handler) this.#process.send(GatewayFrame.LogFile, status, content);
    });
    return handler;
  }

  #frame(type: number, id: number, payload: Buffer): void {
    if (type === GatewayFrame.WantLogFile) {
      this.#logFiles ??= this.#openLogFiles();
      this.#logFiles.want(payload.toString('latin1'));
      return;
    }
    if (type === GatewayFrame.Updated) {
      if (this.#updated === undefined) throw new ProtocolError('acknowledged an update that was not sent');
      this.#updated(id);
      return;
    }
    if (type === GatewayFrame.Published) {
      if (this.#unacknowledged === undefined)
        throw new ProtocolError('acknowledged documents that were not sent');
      clearTimeout(this.#unacknowledged.limit);
      this.#served = this.#unacknowledged.documents;
      this.#unacknowledged = undefined;
      if (this.isCurrent) for (const resolve of this.#whenCurrent.splice(0)) resolve();
      else this.#sendLatest();
      return;
    }
    if (type !== GatewayFrame.Answered)
      throw new ProtocolError(`frame of type ${type}, which it may not send`);
    const answer = PUBLICATION_HTTP_STATUSES.find((known) => known === payload.toString('utf8'));
    if (answer === undefined) throw new ProtocolError('reported an unknown HTTP status');
    this.#options.onAnswered(answer, id);
  }

  #exited(): void {
    this.#logFiles = undefined;
    this.#outlet = undefined;
    this.#updated?.(undefined);
    clearTimeout(this.#unacknowledged?.limit);
    this.#unacknowledged = undefined;
    this.#served = undefined;
    // Nothing is served now, so no older document is either.
    for (const resolve of this.#whenCurrent.splice(0)) resolve();
  }
}
