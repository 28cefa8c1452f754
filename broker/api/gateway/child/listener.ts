/** The mutual TLS listener, which verifies clients and limits connections by handshake, address and SPIFFE ID. */

import { constants } from 'node:crypto';
import { once } from 'node:events';
import { type BoundSocket, createServer, type Socket, type Server as TcpServer } from 'node:net';
import { createServer as createTlsServer, TLSSocket, type Server as TlsServer } from 'node:tls';
import { joinHostPort } from '../../../../policy/names/peer-address.ts';
import { type Place, shareLimit, shareName } from '../../../../policy/names/share.ts';
import { IdentityError, type WorkloadIdentity } from '../../../identity/identity.ts';
import { ClientTrust } from '../../../identity/x509/client-trust.ts';
import { chainOf } from '../../../identity/x509/peer-chain.ts';
import { verifyX509Svid } from '../../../identity/x509/x509-svid.ts';
import type { GatewayConfiguration, Refusal, RefusedClient, RefusedPeer, TlsMaterial } from '../protocol.ts';
import {
  NOT_ATTESTED,
  refusedPeer,
  type Verdict,
  verdictOfIdentity,
  verdictOfOpenSsl,
  verdictOfTls,
} from '../refusal.ts';
import {
  type CallFailure,
  CERTIFICATE_EXPIRED,
  type ConnectionLimit,
  OVER_LIMIT_MS,
  REJECTED_CERTIFICATE_MS,
  tooManyConnections,
} from './local-failures.ts';
import { captureHandshake, type HandshakeInfo, secureContext, tcpPeerOf } from './opening/handshake.ts';
import { HandshakeQueue } from './opening/handshake-queue.ts';
import { Headroom } from './opening/headroom.ts';
import { balancerMatcher, type Peer, readProxyHeader } from './opening/proxy-protocol.ts';
import { RefusedClients } from './refused-clients.ts';
import { RefusedConnections } from './refused-connections.ts';
import { keyOf, type SocketAddresses, UNKNOWN, UnauthenticatedPool } from './unauthenticated-pool.ts';
import { type CallCounts, MemoryQuota, Workload } from './workload.ts';

/** A client has this long to start its handshake, and as long again to finish it once it has its turn. */
const HANDSHAKE_TIMEOUT_MS = 5_000;
/** Time after the handshake to send a first request, or to attest if the certificate is self-signed. */
const FIRST_REQUEST_MS = 15_000;

/** Unauthenticated connections, counted separately from admitted ones. */
const MAX_UNAUTHENTICATED = 1_024;

/** The kernel's accept backlog. It is large because all clients reconnect at once after a GOAWAY. */
const BACKLOG = 4_096;

/** This share of the slots is reserved for SPIFFE IDs that hold less, so a few workloads cannot take them all. */
const RESERVED_SHARE_DIVISOR = 16;

/** The period in which a whole chain is valid, in milliseconds since the epoch. */
export interface Validity {
  readonly notBefore: number;
  readonly notAfter: number;
}

/** A connection that has completed its handshake. */
export interface Connection extends CallCounts {
  /** Unique in this process and never reused. */
  readonly number: number;
  /** `address:port`, for display. */
  readonly peer: string;
  /** DER, leaf first. */
  readonly chain: readonly Buffer[];
  readonly socket: TLSSocket;
  readonly openedAt: number;
  readonly isSelfSigned: boolean;
  /** Undefined for a self-signed certificate, whose dates the broker ignores. */
  readonly validity: Validity | undefined;
  /** Set while its workload renews its own certificate. */
  maxAgeMs?: number | undefined;
  /** Replaced when a connection with a self-signed certificate attests, and when `place` changes. */
  workload: Workload;
  /** Undefined until the broker has answered the Open frame. */
  place: Place | undefined;
  /** The limit that refuses it if its first place is `untied`. */
  readonly limitIfUntied: ConnectionLimit | undefined;
  readonly held: MemoryQuota;
  hasSentRequest: boolean;
  /** True once the broker has answered a call with an error that only another certificate can cure. */
  isCertificateRejected: boolean;
  /** Set if a self-signed connection attested beyond a limit. No further request of it reaches the broker. */
  refusal: CallFailure | undefined;
  /** True once `ConnectionLifetimes` has sent GOAWAY. */
  isRetired: boolean;
}

interface ListenerHandlers {
  /** Called after the handshake. */
  opened(connection: Connection): void;
  /** Called once the connection's allowance is known. No data may be read before. */
  placed(connection: Connection): void;
  closed(connection: Connection): void;
  /** `peer` returns the client's details for the operational log. */
  refused(reason: Refusal, peer?: () => RefusedPeer): void;
  /** Only the workload listener calls it. */
  refusedClient(client: RefusedClient): void;
}

/**
 * Admits TLS 1.3 connections and maps each to its workload.
 *
 * Invariants:
 * - A connection is passed on only if `verifyX509Svid` accepted its chain, or if its certificate is self-signed and
 *   that is allowed. A self-signed connection stays in `UnauthenticatedPool` until the broker reports that it has attested.
 * - A request is attributed to a connection by its full address and port 4-tuple. If an old connection with the same
 *   tuple is not yet reported closed, the new one is rejected.
 * - A connection counts against the limits from the end of its handshake until it closes. Before that it uses a
 *   separate slot in `UnauthenticatedPool`.
 * - No call from outside a workload's networks counts against the workload's own allowance.
 * - A client whose only fault is an expired chain or a connection limit goes to `RefusedConnections`, which tells it so.
 */
export class Listener {
  readonly headroom: Headroom = new Headroom(() => this.#byNumber.size - this.#unattested.size);
  readonly #configuration: GatewayConfiguration;
  readonly #handlers: ListenerHandlers;
  readonly #tcp: TcpServer;
  readonly #tls: TlsServer;
  readonly #byAddresses = new Map<string, Connection>();
  readonly #byNumber = new Map<number, Connection>();
  readonly #perAddress = new Map<string, number>();
  readonly #unauthenticated: UnauthenticatedPool;
  readonly #handshakes = new HandshakeQueue();
  readonly #refused = new RefusedConnections();
  readonly #refusedClients: RefusedClients;
  /** Evicted connections whose handshake failure has not been reported yet. */
  #evicted = 0;
  /** Keyed by `Workload.share`. */
  readonly #workloads = new Map<string, Workload>();
  readonly #held = MemoryQuota.ofAll();
  readonly #heldByUnauthenticated = MemoryQuota.ofUnattested();
  readonly #unattested = new Set<Connection>();
  readonly #handshakeInfo = new WeakMap<TLSSocket, HandshakeInfo>();
  /** The client of each connection, keyed by `keyOf`. Behind a load balancer it differs from the TCP peer. */
  readonly #peers = new Map<string, Peer>();
  #isBalancer: (address: string) => boolean;
  #lastNumber = 0;
  #trust: ClientTrust;

  constructor(configuration: GatewayConfiguration, handlers: ListenerHandlers) {
    this.#configuration = configuration;
    this.#handlers = handlers;
    this.#unauthenticated = new UnauthenticatedPool(unauthenticatedLimit(configuration));
    this.#isBalancer = balancersIn(configuration);
    const greet = (socket: TLSSocket) =>
      this.#handshakeInfo.set(socket, captureHandshake(socket, this.#peerOf(socket)));
    this.#trust = new ClientTrust(configuration.trustDomain, configuration.tls);
    this.#refusedClients = new RefusedClients(this.#trust.bundles);
    this.#tls = createTlsServer({
      ...secureContext(configuration.tls, this.#trust),
      requestCert: true,
      rejectUnauthorized: this.#mayOpenSslRefuse,
      // Node calls this with the socket as `this`, which is the only access to the socket during the handshake.
      ALPNCallback(this: unknown, { protocols }) {
        if (this instanceof TLSSocket) greet(this);
        return protocols.find((protocol) => protocol === 'h2');
      },
      minVersion: 'TLSv1.3',
      maxVersion: 'TLSv1.3',
      // Disable tickets and resumption, so that every connection is verified against the current trust bundle.
      secureOptions: constants.SSL_OP_NO_TICKET,
      handshakeTimeout: HANDSHAKE_TIMEOUT_MS,
    });
    this.#tls.on('secureConnection', (socket) => this.#secured(socket));
    this.#tls.on('tlsClientError', (error: NodeJS.ErrnoException, socket) => {
      if (this.#evicted > 0 && error.code === 'ECONNRESET') {
        this.#evicted -= 1;
        this.#refuse({ reason: 'too-many-connections' }, socket);
        return;
      }
      const handshake = this.#handshakeInfo.get(socket);
      const leaf = handshake?.leaf;
      // A Node client that rejects the broker's certificate sends no alert. It hangs up before it shows its own.
      if (error.code === 'ECONNRESET' && handshake !== undefined && leaf === undefined) {
        this.#refuse({ reason: 'broker-not-believed' }, socket);
        return;
      }
      const shown = leaf && this.#verifyChain(chainOf(leaf));
      const ours = shown && ('fault' in shown ? shown.fault : 'accepted');
      this.#refuse(verdictOfTls(error, socket, ours), socket);
    });
    this.#tcp = createServer({ noDelay: true }, (socket) => this.#accepted(socket));
  }

  /** Listens on a socket that is already bound. Rejects with the system error, typically EADDRINUSE. */
  async listen(socket: { readonly fd: number } | BoundSocket): Promise<void> {
    await once(this.#tcp.listen(socket, BACKLOG), 'listening');
  }

  find(addresses: SocketAddresses): Connection | undefined {
    return this.#byAddresses.get(keyOf(addresses));
  }

  get connections(): Iterable<Connection> {
    return this.#byNumber.values();
  }

  get size(): number {
    return this.#byNumber.size;
  }

  get handshakes(): number {
    return this.#unauthenticated.size;
  }

  close(number: number): void {
    this.#byNumber.get(number)?.socket.destroy();
  }

  /** Applies new certificates to new connections, and closes open connections whose chain the new bundle rejects. */
  renew(tls: TlsMaterial): void {
    const trust = new ClientTrust(this.#configuration.trustDomain, tls);
    this.#tls.setSecureContext({
      ...secureContext(tls, trust),
      minVersion: 'TLSv1.3',
      secureOptions: constants.SSL_OP_NO_TICKET,
    });
    const shrunk = trust.shrunkSince(this.#trust).map((trustDomain) => `spiffe://${trustDomain}/`);
    this.#trust = trust;
    this.#refusedClients.renew(trust.bundles);
    this.resize();
    for (const connection of this.#byNumber.values()) {
      connection.maxAgeMs = trust.maxConnectionAgeOf(connection.workload.spiffeId);
    }
    for (const { isSelfSigned, workload, chain, socket } of this.#byNumber.values()) {
      if (isSelfSigned || !shrunk.some((prefix) => workload.spiffeId.startsWith(prefix))) continue;
      if ('fault' in this.#verifyChain(chain)) socket.destroy();
    }
  }

  resize(): void {
    this.#isBalancer = balancersIn(this.#configuration);
    // Node reads this for each connection. `#secured` makes the final decision either way.
    Object.assign(this.#tls, { rejectUnauthorized: this.#mayOpenSslRefuse });
    if (this.#allowsSelfSigned) return;
    for (const { isSelfSigned, socket } of this.#byNumber.values()) if (isSelfSigned) socket.destroy();
  }

  get #mayOpenSslRefuse(): boolean {
    return !this.#allowsSelfSigned && this.#trust.isAllInOpenSsl;
  }

  get #allowsSelfSigned(): boolean {
    return this.#configuration.role === 'workload' && this.#configuration.allowsSelfSigned === true;
  }

  /** The connection and its open calls count against this SPIFFE ID from now on. Returns it if a limit refuses it. */
  attested(number: number, spiffeId: string): Connection | undefined {
    const connection = this.#byNumber.get(number);
    if (connection === undefined || connection.socket.destroyed || !this.#unattested.has(connection)) {
      return undefined;
    }
    const limit = this.#limitReachedBy(connection.socket, spiffeId, connection.place);
    if (limit !== undefined) {
      this.#handlers.refused('too-many-connections');
      connection.refusal = tooManyConnections(limit, 'unknown');
      return connection;
    }
    this.#unattested.delete(connection);
    this.#admit(connection.socket);
    this.#move(connection, spiffeId);
    return undefined;
  }

  /** Applies a Place frame. */
  place(number: number, place: Place): void {
    const connection = this.#byNumber.get(number);
    if (connection === undefined || connection.socket.destroyed) return;
    const isFirst = connection.place === undefined;
    if (isFirst && place === 'untied' && connection.limitIfUntied !== undefined) {
      this.#release(connection);
      this.#explainLimit(connection.socket, connection.limitIfUntied);
      return;
    }
    connection.place = place;
    if (!this.#unattested.has(connection)) this.#move(connection, connection.workload.spiffeId);
    if (isFirst && !connection.socket.destroyed) this.#handlers.placed(connection);
  }

  #move(connection: Connection, spiffeId: string): void {
    const previous = connection.workload;
    const workload = this.#workloadOf(spiffeId, connection.place ?? 'inside');
    if (workload === previous) return;
    connection.workload = workload;
    connection.held.moveTo(workload.held);
    workload.takeOver(previous, connection);
    this.#forgetIfUnused(previous);
    if (!workload.isOutside) return;
    if (connection.held.bytes > 0 && workload.held.isExceeded) connection.socket.destroy();
    this.#closeOldestOutside(workload);
  }

  /** Makes room instead of refusing, so that the newcomer is still denied, audited and told why. */
  #closeOldestOutside(workload: Workload): void {
    const most = shareLimit(this.#configuration.maxConnections, true);
    if (workload.connections <= most) return;
    const open = this.#byNumber.values().filter((one) => one.workload === workload && !one.socket.destroyed);
    for (const { socket } of open.toArray().slice(0, -most)) socket.destroy();
  }

  #workloadOf(spiffeId: string, place: Place): Workload {
    return this.#workloads.getOrInsertComputed(
      shareName(spiffeId, place),
      () => new Workload(spiffeId, this.#held.ofWorkload(place === 'outside'), this.#configuration, place),
    );
  }

  #forgetIfUnused({ connections, share }: Workload): void {
    if (connections === 0) this.#workloads.delete(share);
  }

  closeInactive(now: number): void {
    this.#refused.sweep(now);
    for (const { openedAt, socket } of this.#unattested) {
      if (now - openedAt > FIRST_REQUEST_MS && !socket.destroyed) this.#refuse(NOT_ATTESTED, socket);
    }
    for (const { hasSentRequest: hasSpoken, openedAt, socket } of this.#byNumber.values()) {
      if (!hasSpoken && now - openedAt > FIRST_REQUEST_MS) socket.destroy();
    }
  }

  stopAccepting(): void {
    this.#tcp.close();
  }

  #accepted(socket: Socket): void {
    // The socket has no other error handler until TLS takes over.
    socket.on('error', () => socket.destroy());
    const key = keyOf(socket);
    const sender = tcpPeerOf(socket);
    if (key === UNKNOWN) socket.destroy();
    if (key === UNKNOWN || !this.#reserveSlot(socket, sender)) return;
    socket.once('close', () => this.#unauthenticated.leave(key, socket));
    const isBalancer = this.#isBalancer(sender.address);
    readProxyHeader(socket, isBalancer, HANDSHAKE_TIMEOUT_MS, (opening) => {
      if (opening === 'gone') {
        // Load balancers connect and close as a health check, so do not count that.
        if (!isBalancer && this.#unauthenticated.has(key, socket)) this.#handlers.refused('other');
      } else if (opening === 'late') this.#rejectBeforeTls(socket, 'handshake-timeout');
      else if ('reason' in opening)
        this.#rejectBeforeTls(socket, opening.reason, {
          ...opening,
          peer: joinHostPort(sender.address, sender.port),
        });
      else if (opening.peer === undefined || this.#reserveSlot(socket, opening.peer)) {
        this.#queueHandshake(socket, key, opening.peer ?? sender);
      }
    });
  }

  #queueHandshake(socket: Socket, key: string, peer: Peer): void {
    const start = (): void => {
      this.#unauthenticated.started(key, performance.now());
      this.#peers.set(key, peer);
      socket.once('close', () => this.#peers.get(key) === peer && this.#peers.delete(key));
      this.#tls.emit('connection', socket);
    };
    this.#unauthenticated.waiting(key);
    this.#handshakes.add(socket, start, () => this.#handlers.refused('handshake-timeout'));
  }

  /** Gives the socket an unauthenticated slot. Returns false and rejects the socket if none is available. */
  #reserveSlot(socket: Socket, { address }: Peer): boolean {
    this.#unauthenticated.most = Math.min(
      unauthenticatedLimit(this.#configuration),
      this.headroom.freeSockets,
    );
    // Only a handshake lets the gateway name the limit to a client that is beyond it.
    const isWorthHandshake = this.#refused.isCheap || this.#limitReached(address) === undefined;
    const leaving = isWorthHandshake
      ? this.#unauthenticated.come(keyOf(socket), socket, address, performance.now())
      : socket;
    if (leaving === undefined) return true;
    const key = keyOf(leaving);
    // Eviction fails a handshake in progress, and the `tlsClientError` handler counts it.
    if (leaving !== socket && this.#peers.has(key) && !this.#byAddresses.has(key)) this.#evicted += 1;
    else this.#handlers.refused('too-many-connections');
    leaving.destroy();
    return leaving !== socket;
  }

  #rejectBeforeTls(socket: Socket, reason: Refusal, peer?: RefusedPeer): void {
    this.#handlers.refused(reason, peer && (() => peer));
    socket.destroy();
  }

  #peerOf(socket: Socket): Peer {
    return this.#peers.get(keyOf(socket)) ?? tcpPeerOf(socket);
  }

  /** `own` is the SPIFFE ID's connection count, or 0 if the ID is not yet known. */
  #limitReached(address: string, own = 0): ConnectionLimit | undefined {
    const { maxConnections, maxConnectionsPerAddress } = this.#configuration;
    const isBelow = (taken: number, most: number): boolean => {
      const rest = Math.floor(most / RESERVED_SHARE_DIVISOR);
      return taken < (own < rest ? most : most - rest);
    };
    if (!isBelow(this.#byNumber.size - this.#unattested.size, maxConnections)) return 'max_connections';
    if (!isBelow(this.#perAddress.get(address) ?? 0, maxConnectionsPerAddress)) {
      return 'max_connections_per_address';
    }
    return undefined;
  }

  /** An `untied` caller also counts the original's connections, but cannot use up the original's reserved slots. */
  #countFor(spiffeId: string, place: Place): number {
    const countAt = (one: Place): number => this.#workloads.get(shareName(spiffeId, one))?.connections ?? 0;
    return place === 'untied' ? countAt('inside') + countAt('untied') : countAt('inside');
  }

  #limitReachedBy(socket: TLSSocket, spiffeId: string, place: Place = 'inside'): ConnectionLimit | undefined {
    const { address } = this.#peerOf(socket);
    const limit = this.#limitReached(address, this.#countFor(spiffeId, place));
    // A workload that has used up only its own share leaves room for the others.
    this.headroom.noteDecision(limit && (() => this.#limitReached(address)));
    return limit;
  }

  #secured(socket: TLSSocket): void {
    // A client reset needs no handling here. Users of the connection see 'close'.
    socket.on('error', () => socket.destroy());
    const chain = chainOf(this.#handshakeInfo.get(socket)?.leaf ?? socket.getPeerX509Certificate());
    const verdict = this.#verifyChain(chain);
    const key = keyOf(socket);
    const isTrusted = !('fault' in verdict) && (socket.authorized || !this.#trust.needsOpenSsl(verdict));
    // OpenSSL's last error for the chain. It differs for a self-signed certificate outside its validity.
    const isSelfSigned =
      'fault' in verdict &&
      this.#allowsSelfSigned &&
      chain.length === 1 &&
      String(socket.authorizationError) === 'DEPTH_ZERO_SELF_SIGNED_CERT';
    if (
      !(isTrusted || isSelfSigned) ||
      socket.alpnProtocol !== 'h2' ||
      key === UNKNOWN ||
      this.#byAddresses.has(key)
    ) {
      this.#refuseChain('fault' in verdict ? verdict.fault : undefined, socket);
      return;
    }
    if (!isTrusted) {
      this.#open(socket, chain, undefined);
      return;
    }
    const limit = this.#limitReachedBy(socket, verdict.spiffeId.id);
    if (limit === undefined) {
      this.#open(socket, chain, verdict);
      return;
    }
    this.#explainLimit(socket, limit);
  }

  #explainLimit(socket: TLSSocket, limit: ConnectionLimit): void {
    this.#explain({ reason: 'too-many-connections' }, socket, tooManyConnections(limit, 'no'), OVER_LIMIT_MS);
  }

  /** `fault` is undefined if our own check accepted the chain. */
  #refuseChain(fault: IdentityError | undefined, socket: TLSSocket): void {
    if (fault === undefined) {
      this.#refuse(verdictOfOpenSsl(socket, 'accepted'), socket);
      return;
    }
    // `verifyX509Svid` checks the dates of a chain only after its signatures.
    const isOnlyExpired = fault.reason === 'SVID_EXPIRED' && socket.alpnProtocol === 'h2';
    if (isOnlyExpired) {
      this.#explain(verdictOfIdentity(fault), socket, CERTIFICATE_EXPIRED, REJECTED_CERTIFICATE_MS);
    } else {
      this.#refuse(verdictOfIdentity(fault), socket);
    }
  }

  /** `identity` is undefined if the certificate is self-signed. */
  #open(socket: TLSSocket, chain: readonly Buffer[], identity: WorkloadIdentity | undefined): void {
    const key = keyOf(socket);
    const { address, port } = this.#peerOf(socket);
    const isSelfSigned = identity === undefined;
    const workload = isSelfSigned
      ? Workload.forUnattested(this.#heldByUnauthenticated, this.#configuration)
      : this.#workloadOf(identity.spiffeId.id, 'inside');
    const limitIfUntied =
      identity && this.#limitReached(address, this.#countFor(identity.spiffeId.id, 'untied'));
    workload.connections += 1;
    const connection: Connection = {
      number: ++this.#lastNumber,
      peer: joinHostPort(address, port),
      chain,
      isSelfSigned,
      maxAgeMs: identity && this.#trust.maxConnectionAgeOf(identity.spiffeId.id),
      validity: identity && {
        notBefore: identity.credential.notBefore,
        notAfter: identity.credential.notAfter,
      },
      socket,
      openedAt: performance.now(),
      workload,
      place: undefined,
      limitIfUntied,
      requests: 0,
      watches: 0,
      held: workload.held.ofConnection(),
      hasSentRequest: false,
      isCertificateRejected: false,
      refusal: undefined,
      isRetired: false,
    };
    this.#byAddresses.set(key, connection);
    this.#byNumber.set(connection.number, connection);
    if (isSelfSigned) this.#unattested.add(connection);
    else this.#admit(socket);
    socket.once('close', () => {
      this.#byAddresses.delete(key);
      this.#release(connection);
    });
    this.#handlers.opened(connection);
  }

  /** Frees the connection's slot, and reports it closed. Idempotent. */
  #release(connection: Connection): void {
    if (!this.#byNumber.delete(connection.number)) return;
    this.#unattested.delete(connection);
    connection.workload.connections -= 1;
    this.#forgetIfUnused(connection.workload);
    this.#handlers.closed(connection);
  }

  /** Counts the connection against its address until it closes. */
  #admit(socket: TLSSocket): void {
    this.#unauthenticated.leave(keyOf(socket));
    const { address } = this.#peerOf(socket);
    this.#perAddress.set(address, (this.#perAddress.get(address) ?? 0) + 1);
    socket.once('close', () => {
      const left = (this.#perAddress.get(address) ?? 1) - 1;
      if (left === 0) this.#perAddress.delete(address);
      else this.#perAddress.set(address, left);
    });
  }

  #verifyChain(chain: readonly Buffer[]): WorkloadIdentity | { readonly fault: IdentityError } {
    try {
      return verifyX509Svid(chain, this.#trust.bundles, Date.now());
    } catch (error) {
      if (error instanceof IdentityError) return { fault: error };
      return { fault: new IdentityError('SVID_INVALID', 'the chain cannot be verified', { cause: error }) };
    }
  }

  #refuse(verdict: Verdict, socket: TLSSocket): void {
    this.#report(verdict, socket);
    socket.destroy();
  }

  #explain(verdict: Verdict, socket: TLSSocket, why: CallFailure, holdMs: number): void {
    this.#report(verdict, socket);
    this.#unauthenticated.leave(keyOf(socket));
    this.#refused.hold(socket, why, holdMs);
  }

  #report(verdict: Verdict, socket: TLSSocket): void {
    const { peer = '', leaf } = this.#handshakeInfo.get(socket) ?? {};
    this.#handlers.refused(
      verdict.reason,
      verdict.why === undefined ? undefined : () => refusedPeer(verdict, peer, leaf),
    );
    if (leaf === undefined || this.#configuration.role !== 'workload') return;
    const client = this.#refusedClients.describe(verdict.reason, leaf);
    if (client !== undefined) this.#handlers.refusedClient(client);
  }
}

/** Only the workload listener trusts load balancers. Operators connect directly to one broker. */
function balancersIn({ role, balancers = [] }: GatewayConfiguration): (address: string) => boolean {
  return balancerMatcher(role === 'workload' ? balancers : []);
}

function unauthenticatedLimit({ maxConnections }: GatewayConfiguration): number {
  return Math.min(MAX_UNAUTHENTICATED, Math.ceil(maxConnections / 2));
}
