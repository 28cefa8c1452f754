/** Starts the gateways and connects them to the router. */

import { treeRoot } from '../../../hsm-adapters/processes/isolation.ts';
import { type Gateway, startGateway } from '../../api/gateway/parent/gateway-supervisor.ts';
import type { GatewayConfiguration, Refusal, RefusedPeer, TlsMaterial } from '../../api/gateway/protocol.ts';
import { refusalOfIdentity } from '../../api/gateway/refusal.ts';
import { HeldRequests, type Routing } from '../../api/wire/held-requests.ts';
import { type Router, refuse } from '../../api/wire/router.ts';
import { brokerShuttingDown } from '../../common/errors/failure.ts';
import type { Log } from '../../common/telemetry/log.ts';
import type { RequestCounter } from '../../common/telemetry/request-counter.ts';
import { asUnauthenticatedPeer } from '../../identity/credential/holder.ts';
import { IdentityError } from '../../identity/identity.ts';
import type { KeyCatalog } from '../../keys/key-catalog.ts';
import type { LastmileConfig } from '../config/config.ts';
import { configuredUsers } from '../config/process-users.ts';
import type { Sockets } from '../process/sockets.ts';
import { waitAtMost } from '../process/timeout.ts';
import type { TlsChange, TlsReloader } from '../reload/tls-reloader.ts';
import { TrustedConnections } from '../reload/trusted-connections.ts';
import type { ClientCertificates } from '../status/client-certificates.ts';
import type { RefusedWorkloads } from '../status/refused-workloads/refused-workloads.ts';
import type { PagesAndEgress, PagesWiring } from './pages-and-egress.ts';
import type { PublicationService } from './publication-service.ts';

export interface ConnectionControl {
  reject(connection: number, reason: string): void;
  attested(connection: number, spiffeId: string): void;
}

export interface GatewayBackend {
  readonly config: LastmileConfig;
  /** Each handshake and connection uses the certificate and bundles that are current when it starts. */
  readonly tls: TlsReloader;
  readonly catalog: KeyCatalog;
  readonly policy: { follow(follower: () => void): void };
  readonly router: (connections: ConnectionControl) => Router;
  readonly refused: (reason: Refusal, count: number) => void;
  readonly clientCertificates: ClientCertificates;
  readonly refusedWorkloads: Pick<RefusedWorkloads, 'handshakeRefused'>;
  readonly refusedPeer: (peer: RefusedPeer) => void;
  /** Counts requests that a gateway rejects itself. The router counts all others. */
  readonly requests: Pick<RequestCounter, 'count'>;
  readonly pagesAndEgress: PagesAndEgress;
  readonly pages: () => PagesWiring | undefined;
  readonly publication: PublicationService | undefined;
  /** Stops dispatching requests to tokens. */
  readonly closePool: () => void;
  readonly registerGateways: (gateways: readonly Pick<Gateway, 'processes'>[]) => void;
}

type Role = GatewayConfiguration['role'];

interface GatewaysOptions {
  readonly config: LastmileConfig;
  readonly tls: TlsReloader;
  readonly sockets: Sockets;
  /** If true, the gateways accept no connections until `accept` is called. */
  readonly isWaiting: boolean;
  /** Until it resolves, the gateways only load their code, and connections are refused. A rejection stops them. */
  readonly ready?: Promise<unknown>;
  readonly log: Log;
}

/** The gateways of one listener. */
interface Group {
  readonly gateway: Gateway;
  answer(core: GatewayBackend): Router;
  stop(): Promise<void>;
}

/** Time for a gateway to confirm its GOAWAY and for handshakes in progress to finish. */
const GO_AWAY_MS = 1_000;
/** Added to a token's time limit to cover the audit entry and the response. */
const MARGIN_MS = 1_000;
/** A rule can begin or end without a reload, and so change where its workload works. */
const PLACE_EVERY_MS = 10_000;

/** Runs one gateway group for workloads and one for control. Each queues requests until `answer` is called. */
export class Gateways {
  readonly #groups = new Map<Role, Group>();
  readonly #routers: Router[] = [];

  /** @throws GatewayError if either group cannot listen, after stopping the other */
  static async start(options: GatewaysOptions): Promise<Gateways> {
    const gateways = new Gateways();
    const started = await Promise.allSettled(
      (['workload', 'control'] as const).map(
        async (role) => [role, await startGroup(role, options)] as const,
      ),
    );
    for (const one of started) if (one.status === 'fulfilled') gateways.#groups.set(...one.value);
    const failed = started.find((one) => one.status === 'rejected');
    if (failed === undefined) return gateways;
    await gateways.stop();
    throw failed.reason;
  }

  get all(): readonly Gateway[] {
    return [...this.#groups.values()].map(({ gateway }) => gateway);
  }

  accept(): void {
    for (const gateway of this.all) gateway.accept();
  }

  answer(role: Role, core: GatewayBackend): void {
    this.#routers.push(this.#groups.get(role)!.answer(core));
  }

  /**
   * Sends GOAWAY and waits for every response. Requests still unsent after `graceMs` get `performed: no`, and those
   * that exceed a token's `hang_limit` get `performed: unknown`.
   */
  async finish(core: GatewayBackend, graceMs: number): Promise<void> {
    const atTokenMs = tokenLimitMs(core.config) + MARGIN_MS;
    const drain = { lingerMs: GO_AWAY_MS, limitMs: GO_AWAY_MS + graceMs + atTokenMs + MARGIN_MS };
    await waitAtMost(GO_AWAY_MS, Promise.all(this.all.map((gateway) => gateway.goAway(drain))));
    await waitAtMost(graceMs, Promise.all(this.#routers.map((router) => router.hurry())));
    core.closePool();
    await waitAtMost(atTokenMs, Promise.all(this.#routers.map((router) => router.close())));
    for (const router of this.#routers) router.abandon();
  }

  /** Waits for the processes to exit after `finish`, or else stops them. Queued requests get `performed: no`. */
  async stop(): Promise<void> {
    await Promise.all([...this.#groups.values()].map((group) => group.stop()));
  }
}

/** Returns the longest time that any token may take for one call. */
export function tokenLimitMs({ tokens }: LastmileConfig): number {
  return Math.max(0, ...tokens.map(({ hangLimitMs }) => hangLimitMs));
}

/** Starts one listener's gateways. The broker revalidates every connection that they accept. */
async function startGroup(
  role: Role,
  { config, tls, sockets, isWaiting, ready, log }: GatewaysOptions,
): Promise<Group> {
  const users = configuredUsers(config.isolation);
  const listener = role === 'workload' ? 'workloads' : 'control';
  const pages = role === 'control' ? config.listen.pages : undefined;
  const held = new HeldRequests();
  let router: Routing = held;
  let placing: NodeJS.Timeout | undefined;
  /** Until the core answers, it has served no workload that could be refused. */
  let refusedWorkloads: GatewayBackend['refusedWorkloads'] | undefined;
  const answering = Promise.withResolvers<{ core: GatewayBackend; desk: PagesWiring | undefined }>();
  const refused = (reason: Refusal, count: number): void =>
    void answering.promise.then(({ core }) => core.refused(reason, count));
  const connections = new TrustedConnections(() => tls.bundlesFor(role));
  tls.countConnectionsBy((authority) => connections.countDependingOn(authority));
  let atStart = tls.followed();
  const latestMaterial = (): TlsMaterial => {
    atStart = tls.followed();
    return tls.material(role);
  };
  const gateway: Gateway = await startGateway({
    configuration: {
      role,
      trustDomain: config.trustDomain,
      ...config.listen[listener],
      tls: tls.material(role),
      pages: pages && { ...pages.address, name: pages.name, publicPort: pages.publicPort },
      allowsSelfSigned: config.attestation.selfSigned,
      balancers: config.listen.balancers,
      isTracing: config.telemetry.otlp?.traces !== undefined,
      maxConnections: config.limits.maxConnections,
      maxConnectionsPerAddress: config.limits.maxConnectionsPerAddress,
      maxStreamsPerConnection: config.limits.maxStreamsPerConnection,
      maxStreamInFlight: config.limits.maxStreamInFlight,
      maxRequestsPerWorkload: config.limits.maxRequestsPerWorkload,
      maxDeadlineMs: config.limits.maxDeadlineMs,
      maxConnectionAgeMs: config.limits.maxConnectionAgeMs,
    },
    socket: sockets.get(listener),
    pagesSocket: pages && sockets.get('pages'),
    isWaiting,
    ready: ready?.then(latestMaterial),
    count: role === 'workload' ? config.listen.gateways : 1,
    user: role === 'workload' ? users.gateway : users.controlGateway,
    root: treeRoot(),
    log,
    onOpen: (connection, seen) => {
      try {
        // Verify the chain again, because gateways are not trusted.
        const caller = connections.opened(connection, seen);
        router.opened(connection, caller);
        const { spiffeId, credential } = caller.identity;
        void answering.promise.then(({ core }) => core.clientCertificates.connected(spiffeId.id, credential));
      } catch (error) {
        if (!(error instanceof IdentityError)) throw error;
        // The router rejects this peer's requests if `attestation.self_signed` is off.
        const unauthenticated = role === 'workload' ? asUnauthenticatedPeer(seen) : undefined;
        if (unauthenticated !== undefined) return router.opened(connection, unauthenticated);
        log('warn', 'refused a connection that a gateway had accepted', {
          peer: seen.peer,
          reason: error.reason,
          why: error.message,
        });
        refused(refusalOfIdentity(error), 1);
        void answering.promise.then(() => gateway.reject(connection, error.reason));
      }
    },
    // Roles have no networks.
    placeOf: (connection, attested) =>
      role === 'workload' ? router.placeOf(connection, attested) : 'inside',
    onClient: (connection, client) => router.noteClient(connection, client),
    onClosed: (connection) => {
      connections.closed(connection);
      router.closed(connection);
    },
    onRequest: (request, reply) => router.handle(request, reply),
    onCancel: (reply) => router.cancel(reply),
    onEndWait: (reply) => router.endWait(reply),
    onRefused: refused,
    onShed: ({ service, name }, reason, count) =>
      void answering.promise.then(({ core }) => core.requests.count(`${service}.${name}`, reason, count)),
    onRefusedPeer: (peer) => void answering.promise.then(({ core }) => core.refusedPeer(peer)),
    onRefusedClient: (client) => refusedWorkloads?.handshakeRefused(client),
    onPage: pages && ((call) => answering.promise.then(({ desk }) => desk!.onPage(call))),
    onPagesGone: () => void answering.promise.then(({ desk }) => desk?.onPagesGone()),
  });
  const renew = ({ isBundleNew }: TlsChange) => {
    // Distrust connections in the broker first, so that they are denied even if the gateway misbehaves.
    const distrusted = isBundleNew ? connections.revalidateAll() : [];
    const shown = gateway.renewCertificates(tls.material(role));
    for (const connection of distrusted) gateway.reject(connection, 'SVID_UNTRUSTED');
    if (distrusted.length > 0)
      log('warn', 'closed connections whose authority was removed', { count: distrusted.length });
    return shown;
  };
  const unfollow = tls.follow(renew);
  // A bundle endpoint or the Workload API sent an update while the gateways were starting.
  if (tls.followed() !== atStart) await renew({ isBundleNew: true });
  return {
    gateway,
    answer: (core) => {
      if (gateway.pagesPort !== undefined) core.pagesAndEgress.setPagesPort(gateway.pagesPort);
      answering.resolve({ core, desk: pages && core.pages() });
      connections.recogniseOwnKeys((digest) => core.catalog.withKeyDigest(digest).length > 0);
      for (const connection of connections.revalidateAll()) gateway.reject(connection, 'SVID_UNTRUSTED');
      refusedWorkloads = core.refusedWorkloads;
      const own = core.router(gateway);
      router = own;
      held.releaseTo(own);
      gateway.placeAll();
      core.policy.follow(() => gateway.placeAll());
      placing = setInterval(() => gateway.placeAll(), PLACE_EVERY_MS).unref();
      return own;
    },
    stop: async () => {
      unfollow();
      clearInterval(placing);
      await gateway.goAway({ limitMs: GO_AWAY_MS });
      held.releaseTo({
        opened: () => undefined,
        handle: (_request, reply) => refuse(reply, brokerShuttingDown()),
      });
      await gateway.stop();
    },
  };
}
