/** Starts the gateways and joins them to the router that answers their requests. */

import { treeRoot } from '../../hsm-adapters/processes/isolation.ts';
import type { Router } from '../api/wire/router.ts';
import type { LastmileConfig } from '../config/config.ts';
import { configuredUsers } from '../config/process-users.ts';
import { formatAddress } from '../config/values.ts';
import { type Gateway, startGateway } from '../gateway/parent/gateway-supervisor.ts';
import type { GatewayConfiguration, Refusal, RefusedPeer } from '../gateway/protocol.ts';
import { refusalOfIdentity } from '../gateway/refusal.ts';
import { IdentityError } from '../identity/identity.ts';
import type { TlsInForce } from '../in-force/tls-in-force.ts';
import { TrustedConnections } from '../in-force/trusted-connections.ts';
import type { Log } from '../telemetry/log.ts';
import type { PagesAndCourier, PagesWiring } from './pages-and-courier.ts';
import type { PublicationService } from './publication.ts';

export interface ConnectionControl {
  reject(connection: number, reason: string): void;
}

/** What gateways are put in front of. */
export interface Listenable {
  readonly config: LastmileConfig;
  /** What is shown and who is believed: what is in force when each handshake, and each connection, begins. */
  readonly tls: TlsInForce;
  readonly router: (connections: ConnectionControl) => Router;
  readonly refused: (reason: Refusal, count: number) => void;
  readonly refusedPeer: (peer: RefusedPeer) => void;
  /** What people outside see of approvals. */
  readonly pagesAndCourier: PagesAndCourier;
  readonly pages: () => PagesWiring | undefined;
  /** What verifiers outside are told of keys. */
  readonly publication: PublicationService;
  /** Tells whose processes the status is to show. */
  readonly listensThrough: (gateways: readonly Pick<Gateway, 'processes'>[]) => void;
}

export interface Listening {
  readonly workloads: string;
  readonly control: string;
  /** Undefined: approvers have no pages. */
  readonly pages: string | undefined;
  /** Undefined: nothing is published. */
  readonly publication: string | undefined;
  /** Stops accepting, lets calls finish, ends every process. */
  stop(): Promise<void>;
}

/**
 * Starts the gateways: one group for workloads, one for operators, approvers and their pages, one for verifiers. What they let in is
 * checked again here.
 *
 * @throws when one of them cannot listen; then none does
 */
export async function listen(core: Listenable, log: Log): Promise<Listening> {
  const { config, tls } = core;
  const users = configuredUsers(config.isolation);
  const gateways: Gateway[] = [];
  const unfollow: (() => void)[] = [];
  const pages = core.pages();
  const start = async (role: GatewayConfiguration['role']): Promise<Gateway> => {
    const address = role === 'workload' ? config.listen.workloads : config.listen.control;
    let gateway: Gateway | undefined;
    const router = core.router({ reject: (connection, reason) => gateway?.reject(connection, reason) });
    const connections = new TrustedConnections(() => tls.bundle);
    tls.countConnectionsBy((authority) => connections.restingOn(authority));
    gateway = await startGateway({
      configuration: {
        role,
        trustDomain: config.trustDomain,
        host: address.host,
        port: address.port,
        tls: tls.material(role),
        ...(role === 'control' && pages !== undefined ? { pages: pages.configuration } : {}),
        maxConnections: config.limits.maxConnections,
        maxConnectionsPerAddress: config.limits.maxConnectionsPerAddress,
        maxStreamsPerConnection: config.limits.maxStreamsPerConnection,
        maxStreamInFlight: config.limits.maxStreamInFlight,
        maxRequestsPerWorkload: config.limits.maxRequestsPerWorkload,
        maxDeadlineMs: config.limits.maxDeadlineMs,
      },
      count: role === 'workload' ? config.listen.gateways : 1,
      user: role === 'workload' ? users.gateway : users.controlGateway,
      root: treeRoot(),
      log,
      onOpen: (connection, seen) => {
        try {
          // Again, by the broker itself: a gateway is not believed.
          router.opened(connection, connections.opened(connection, seen));
        } catch (error) {
          if (!(error instanceof IdentityError)) throw error;
          log('warn', 'a connection that a gateway let in is refused', {
            peer: seen.peer,
            reason: error.reason,
            why: error.message,
          });
          core.refused(refusalOfIdentity(error), 1);
          gateway?.reject(connection, error.reason);
        }
      },
      onClient: (connection, client) => router.noteClient(connection, client),
      onClosed: (connection) => {
        connections.closed(connection);
        router.closed(connection);
      },
      onRequest: (request, reply) => router.handle(request, reply),
      onCancel: (reply) => router.cancel(reply),
      onRefused: (reason, count) => core.refused(reason, count),
      onRefusedPeer: (peer) => core.refusedPeer(peer),
      ...(role === 'control' && pages !== undefined
        ? { onPage: pages.onPage, onPagesGone: pages.onPagesGone }
        : {}),
    });
    if (gateway.pagesPort !== undefined) core.pagesAndCourier.pagesListen(gateway.pagesPort);
    const renewed = gateway;
    unfollow.push(
      tls.follow(({ isBundleNew }) => {
        // In the broker first: from here on nothing of theirs is served, whatever the gateway does.
        const distrusted = isBundleNew ? connections.judgeAgain() : [];
        const shown = renewed.renewCertificates(tls.material(role));
        for (const connection of distrusted) renewed.reject(connection, 'SVID_UNTRUSTED');
        if (distrusted.length > 0)
          log('warn', 'connections whose authority was taken away are ended', { count: distrusted.length });
        return shown;
      }),
    );
    return gateway;
  };
  let publication: Awaited<ReturnType<PublicationService['listen']>>;
  try {
    gateways.push(await start('workload'));
    gateways.push(await start('control'));
    publication = await core.publication.listen(tls, core.refused);
  } catch (error) {
    await Promise.all(gateways.map((gateway) => gateway.stop()));
    throw error;
  }
  core.listensThrough(publication === undefined ? gateways : [...gateways, publication.gateway]);
  const [workloads, control] = gateways as [Gateway, Gateway];
  return {
    workloads: formatAddress({ host: workloads.address, port: workloads.port }),
    control: formatAddress({ host: control.address, port: control.port }),
    pages:
      pages === undefined || control.pagesPort === undefined
        ? undefined
        : formatAddress({ host: pages.configuration.host, port: control.pagesPort }),
    publication: publication?.address,
    stop: async () => {
      for (const end of unfollow) end();
      await Promise.all([publication?.stop(), ...gateways.map((gateway) => gateway.drain())]);
      await Promise.all(gateways.map((gateway) => gateway.stop()));
    },
  };
}
