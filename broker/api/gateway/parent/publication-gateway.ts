/**
 * The broker's side of the publication gateway: brings it documents, and takes nothing from it but counts and the names of
 * tiles. The broker waits for it nowhere: one that does not take what it is brought is replaced,
 * and the next begins with what is vouched for.
 */

import type { ChildUser } from '../../../../hsm-adapters/processes/child-process.ts';
import { publicationFlags } from '../../../../hsm-adapters/processes/isolation.ts';
import type { Log } from '../../../common/telemetry/log.ts';
import type { CertificateOutlet } from '../../../proto/certificate-update.ts';
import type { StaticDocument } from '../../../proto/static-document.ts';
import {
  ANSWERS,
  type Answer,
  EdgeFrame,
  type GatewayLimits,
  MAX_DOCUMENTS_BYTES,
  type PublicationConfiguration,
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
import { LogFileInlet, type ReadLogFile } from './log-file-inlet.ts';

/** Of the documents in one frame, which may not be longer than `MAX_FRAME_BYTES`. */
const PART_BYTES = 1 << 20;
/** What is withdrawn may not be served for long by a process that has stopped listening to the broker. */
const TAKE_LIMIT_MS = 10_000;
const DRAIN_MS = 1_000;

interface PublicationGatewayOptions {
  readonly configuration: Omit<PublicationConfiguration, 'tls'>;
  /** Of the address in `configuration`, kept and closed by the caller. Without it one is bound here, until `stop`. */
  readonly socket?: ListeningSocket | undefined;
  /** The process accepts no connection until `accept` is called. */
  readonly isWaiting?: boolean | undefined;
  readonly tls: TlsMaterial;
  readonly user: ChildUser | undefined;
  /** The directory that holds `broker/` and `hsm-adapters/`. */
  readonly root: string;
  readonly log: Log;
  readonly readLogFile?: ReadLogFile | undefined;
  /** So many requests were answered so since the last call. */
  readonly onAnswered: (answer: Answer, count: number) => void;
  readonly onRefused: (reason: Refusal, count: number) => void;
}

export class PublicationGateway {
  readonly #options: PublicationGatewayOptions;
  readonly #process: ListenerProcess;
  #tls: TlsMaterial;
  readonly #socket: ListeningSocket;
  /** JSON of all that is to be served. */
  #wanted: Buffer | undefined;
  /** What the process is taking now. */
  #taking: { readonly documents: Buffer; readonly limit: NodeJS.Timeout } | undefined;
  /** What it serves. */
  #served: Buffer | undefined;
  #whenCurrent: (() => void)[] = [];
  #logFiles: LogFileInlet | undefined;
  #outlet: CertificateOutlet | undefined;
  /** Ends the wait for the update that the process is taking now. */
  #updated: ((dropped: number | undefined) => void) | undefined;

  /** @throws GatewayError when the address cannot be bound */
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

  /** Stays the same when the process is replaced. @throws GatewayError when it cannot be had */
  async start(): Promise<number> {
    await this.#process.start();
    return this.#socket.port;
  }

  /**
   * Replaces everything that is served. Nobody has to wait: it resolves when nothing older is served any more.
   *
   * @throws Error when the documents are too long together; then what was served is served on
   */
  publish(documents: readonly StaticDocument[]): Promise<void> {
    const wanted = Buffer.from(JSON.stringify(documents));
    if (wanted.length > MAX_DOCUMENTS_BYTES)
      throw new Error(`what is to be published is ${wanted.length} bytes long, more than the gateway takes`);
    this.#wanted = wanted;
    const current = new Promise<void>((resolve) => this.#whenCurrent.push(resolve));
    this.#bring();
    return current;
  }

  /**
   * What was published last still holds. To be said every few seconds: what is served runs out without it, and a process that
   * has taken another's place serves nothing before it.
   */
  vouch(): void {
    if (this.isCurrent) this.#process.send(EdgeFrame.Vouched, 0);
    else this.#bring();
  }

  /** The way for CRLs and certificates: another for each process, which begins with none. Undefined while none listens. */
  outlet(): CertificateOutlet | undefined {
    if (!this.#process.isListening) return undefined;
    const outlet: CertificateOutlet = async (update) => {
      if (this.#outlet !== outlet) return undefined;
      const limit = this.#limit();
      const dropped = await new Promise<number | undefined>((resolve) => {
        this.#updated = resolve;
        this.#process.send(EdgeFrame.Update, 0, Buffer.from(JSON.stringify(update)));
      });
      this.#updated = undefined;
      clearTimeout(limit);
      return dropped;
    };
    this.#outlet ??= outlet;
    return this.#outlet;
  }

  /** Whether what is served is what was published last. */
  get isCurrent(): boolean {
    return this.#wanted !== undefined && this.#served === this.#wanted;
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

  #bring(): void {
    // One at a time: whatever comes meanwhile, the newest alone is brought next.
    if (!this.#process.isListening || this.#wanted === undefined || this.#taking !== undefined) return;
    const documents = this.#wanted;
    this.#taking = { documents, limit: this.#limit() };
    const parts = Math.ceil(documents.length / PART_BYTES);
    for (let part = 0; part < parts; part++)
      this.#process.send(
        EdgeFrame.Documents,
        parts - 1 - part,
        documents.subarray(part * PART_BYTES, (part + 1) * PART_BYTES),
      );
  }

  #limit(): NodeJS.Timeout {
    const kill = (): void => this.#process.kill(new Error('does not take what is to be published'));
    return setTimeout(kill, TAKE_LIMIT_MS).unref();
  }

  #openLogFiles(): LogFileInlet {
    const inlet = new LogFileInlet(this.#options.readLogFile, (status, content) => {
      if (this.#logFiles === inlet) this.#process.send(EdgeFrame.LogFile, status, content);
    });
    return inlet;
  }

  #frame(type: number, id: number, payload: Buffer): void {
    if (type === EdgeFrame.WantLogFile) {
      this.#logFiles ??= this.#openLogFiles();
      this.#logFiles.want(payload.toString('latin1'));
      return;
    }
    if (type === EdgeFrame.Updated) {
      if (this.#updated === undefined) throw new ProtocolError('took an update that it was not given');
      this.#updated(id);
      return;
    }
    if (type === EdgeFrame.Published) {
      if (this.#taking === undefined) throw new ProtocolError('published what it was not given');
      clearTimeout(this.#taking.limit);
      this.#served = this.#taking.documents;
      this.#taking = undefined;
      if (this.isCurrent) for (const resolve of this.#whenCurrent.splice(0)) resolve();
      else this.#bring();
      return;
    }
    if (type !== EdgeFrame.Answered) throw new ProtocolError(`frame of type ${type}, which it may not send`);
    const answer = ANSWERS.find((known) => known === payload.toString('utf8'));
    if (answer === undefined) throw new ProtocolError('answered as nobody is answered');
    this.#options.onAnswered(answer, id);
  }

  #exited(): void {
    this.#logFiles = undefined;
    this.#outlet = undefined;
    this.#updated?.(undefined);
    clearTimeout(this.#taking?.limit);
    this.#taking = undefined;
    this.#served = undefined;
    // Nothing is served now, so nothing older either.
    for (const resolve of this.#whenCurrent.splice(0)) resolve();
  }
}
