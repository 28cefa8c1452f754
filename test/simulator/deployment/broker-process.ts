/** One run of a real broker, from its start to its exit, without the gateways and other child processes. */

import { hash, type X509Certificate } from 'node:crypto';
import { EvidenceStore } from '../../../broker/audit/write/evidence-store.ts';
import { FileStorage } from '../../../broker/audit/write/file-storage.ts';
import { LastmileError } from '../../../broker/client/transport/errors.ts';
import { IdentityError } from '../../../broker/identity/identity.ts';
import { verifyX509Svid } from '../../../broker/identity/x509/x509-svid.ts';
import { loadConfig } from '../../../broker/server/config/config.ts';
import { analysePolicy } from '../../../broker/server/policy/analyse-policy.ts';
import { openCore } from '../../../broker/server/wiring/broker.ts';
import type { Core } from '../../../broker/server/wiring/core.ts';
import type { Platform } from '../../../broker/server/wiring/platform.ts';
import { createTokenAdapter } from '../../../hsm-adapters/supervisor/token-supervisor.ts';
import { parseSpiffeId } from '../../../policy/names/spiffe-id.ts';
import type { Line } from '../../fakes/cluster/memory-journal.ts';
import { actingFor, withCredential } from '../../fakes/identity/attested.ts';
import { inlineVerifier } from '../../fakes/key-use/inline-verifier.ts';
import type { Host } from './host.ts';
import { ADDRESSES, DELEGATING_USER, idOf } from './policy.ts';
import { pruneEarly, TINY_CACHE } from './short-memory.ts';
import { SimulatedWorker } from './token-worker.ts';
import { type Process, runAs, sleep } from './virtual-time.ts';

const COMMIT_MS = 2;
/** The evidence in the delegating workload's credential. */
const EVIDENCE = Buffer.from('header.claims');

/** An encoded response or `google.rpc.Status`. Neither is set if the connection broke. */
export interface Reply {
  readonly response?: Uint8Array;
  readonly status?: Uint8Array;
}

export class BrokerProcess implements Process {
  hasExited = false;
  /** A crashed broker's code runs on until it has closed its files, but nothing that it does leaves the process. */
  hasCrashed = false;
  readonly #host: Host;
  readonly #connections = new Map<string, number>();
  readonly #waiting = new Set<(reply: Reply) => void>();
  #core: Core;
  #pruning: Disposable | undefined;
  #router: ReturnType<Core['router']>;

  constructor(host: Host) {
    this.#host = host;
  }

  wallMs(): number {
    return this.#host.wallMs();
  }

  get catalog(): Core['catalog'] {
    return this.#core.catalog;
  }

  /** Reads the audit log without a request, which would itself be audited. */
  async entryAt(leafIndex: number): Promise<object | undefined> {
    const bytes = await runAs(this, () => this.#core.audit.reader.getEntry(leafIndex));
    // Retention may have pruned the entry that an old stored result names.
    return bytes && JSON.parse(Buffer.from(bytes).toString());
  }

  /** Does what `serve` does. `onExcluded` is called when the broker exits because its cluster went on without it. */
  start(onExcluded: () => void): Promise<void> {
    return runAs(this, async () => {
      const log = (level, message, fields) =>
        this.#host.log(`${level} ${message} ${JSON.stringify(fields ?? {})}`);
      const core = await openCore(loadConfig(this.#host.path('lastmile.yaml')), log, {
        platform: this.#platform(),
      });
      this.#core = core;
      await core.announce();
      this.#router = core.router({ attested: () => undefined, reject: () => undefined });
      await core.policy.startWatching();
      core.anomalies.start();
      await core.configuration.startWatching();
      if (this.#host.deployment.isMemoryShort) this.#pruning = pruneEarly(core);
      void core.state.membership?.member.excluded.then(onExcluded);
    });
  }

  async stop(): Promise<void> {
    this.#pruning?.[Symbol.dispose]();
    await runAs(this, async () => {
      await Promise.race([this.#router.close(), sleep(5000)]);
      this.#router.abandon();
      if (!this.hasCrashed) this.#core.carried.noteStopRequest();
      await this.#core.close();
    });
    this.hasExited = true;
  }

  /** Cuts the process off from its callers, the database and the HSMs. */
  crash(): void {
    this.hasCrashed = true;
    for (const resolve of this.#waiting) resolve({});
  }

  async handle(
    caller: string | X509Certificate,
    method: number,
    payload: Buffer,
    deadlineMs: number,
    from: string = ADDRESSES.home,
  ): Promise<Reply> {
    const { promise, resolve } = Promise.withResolvers<Reply>();
    const request = {
      connection:
        typeof caller === 'string' ? this.#connectionOf(caller, from) : this.#handshake(caller, from),
      method,
      payload,
      deadline: performance.now() + deadlineMs,
    };
    const reply = {
      ok: (response) => resolve({ response }),
      fail: (_code, _message, status) => resolve({ status }),
    };
    this.#waiting.add(resolve);
    using _deadline = setTimeout(() => {
      resolve({});
      runAs(this, () => this.#router.cancel(reply));
    }, deadlineMs + 1);
    runAs(this, () => this.#router.handle(request, reply));
    return await promise.finally(() => this.#waiting.delete(resolve));
  }

  /** Stores the delegating workload's evidence, as the exchange that the simulator omits would have. */
  async keepEvidence(): Promise<void> {
    const { config, audit } = this.#core;
    const store = new EvidenceStore(new FileStorage(config.audit.directory), audit);
    await runAs(this, () => store.keep(idOf('agent'), 'oidc', EVIDENCE)).finally(() => store.close());
  }

  /** Opens a connection to the workload listener with a real certificate. */
  #handshake({ raw }: X509Certificate, from: string): number {
    const { tls, catalog } = this.#core;
    const connection = this.#connections.size + 1;
    this.#connections.set(String(connection), connection);
    const isOwnKey = (digest: string) => catalog.withKeyDigest(digest).length > 0;
    try {
      const identity = verifyX509Svid([raw], tls.bundlesFor('workload'), this.wallMs(), isOwnKey);
      this.#router.opened(connection, { peer: `${from}:1`, identity, certificate: raw });
      return connection;
    } catch (error) {
      if (!(error instanceof IdentityError)) throw error;
      throw new LastmileError(error.reason, error.message, { code: 'UNAUTHENTICATED', performed: 'no' });
    }
  }

  #connectionOf(spiffeId: string, from: string): number {
    return this.#connections.getOrInsertComputed(`${spiffeId} ${from}`, () => {
      const connection = this.#connections.size + 1;
      const credential = {
        type: 'x509-svid',
        sha256: hash('sha256', spiffeId),
        serialNumber: '01',
        notBefore: 0,
        notAfter: 4e12,
        authority: 'cd'.repeat(32),
      };
      const peer = { peer: `${from}:1`, identity: { spiffeId: parseSpiffeId(spiffeId), credential } };
      const isAgent = spiffeId === idOf('agent');
      const attested = actingFor(idOf(DELEGATING_USER), [], hash('sha256', EVIDENCE));
      this.#router.opened(connection, isAgent ? withCredential(peer, attested) : peer);
      return connection;
    });
  }

  #platform(): Platform {
    const startedAt = performance.now();
    const { deployment, lostObjects } = this.#host;
    const startWorker = (spec, handlers) =>
      new SimulatedWorker(spec, handlers, deployment.hsms[spec.name], lostObjects, () => this.hasCrashed);
    return {
      clock: {
        wallMs: () => this.wallMs(),
        uptimeMs: () => performance.now() - startedAt,
        synchronisation: () => 'unknown',
      },
      connectJournal: () => this.#connectJournal(),
      createTokenAdapter: (options) => createTokenAdapter({ ...options, startWorker }),
      verifier: inlineVerifier(),
      readPolicy: analysePolicy,
      responseCacheLimits: deployment.isMemoryShort ? TINY_CACHE : undefined,
    };
  }

  #connectJournal(): Line {
    const line = this.#host.deployment.database.connect();
    Object.defineProperty(line, 'isCut', { get: () => this.hasCrashed || this.#host.isPartitioned });
    return {
      ...line,
      // The delay lets a crash fall between a commit and its acknowledgement.
      append: (request) => line.append(request).finally(() => sleep(COMMIT_MS)),
      listen: (notify) => line.listen(() => runAs(this, notify)),
    };
  }
}
