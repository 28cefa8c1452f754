/** Entry point of the workload and control gateways, which terminate TLS, HTTP/2 and gRPC for the broker. */

import { Server } from '@grpc/grpc-js';
import {
  connectToParent,
  dropPermissions,
  dropPrivileges,
  readChildArguments,
} from '../../../../hsm-adapters/processes/child-side.ts';
import { PLACES } from '../../../../policy/names/share.ts';
import { methodsOf } from '../../../base/methods.ts';
import {
  type GatewayConfiguration,
  GatewayFrame,
  type GatewayLimits,
  type InheritedSockets,
  type Refusal,
  type RefusedPeer,
  type TlsMaterial,
} from '../protocol.ts';
import { serveLogFile } from './auditor-tiles.ts';
import { Calls } from './calls.ts';
import { ConnectionLifetimes } from './connection-lifetimes.ts';
import { IncomingStreams } from './incoming-streams.ts';
import { hasInvalidAuthority, rejectInvalidAuthority } from './invalid-authority.ts';
import { Listener } from './listener.ts';
import { MAX_RECEIVE_BYTES } from './open-calls.ts';
import { fullReporter, shareSockets } from './opening/headroom.ts';
import { Http2Sessions } from './opening/http2-sessions.ts';
import { Pages } from './pages.ts';

/**
 * A gateway is the process exposed to untrusted clients. It forwards request bytes to the broker without decoding them.
 * It has no PIN, no state, and no permission except to serve the sockets that it accepts.
 *
 * The `workload` role serves KeyUse and Attestation, and the `control` role serves the other services. The broker
 * enforces this again on every frame.
 */

/** The limit in MiB for one connection's buffered responses and HTTP/2 state. Above it, new streams are refused. */
const MAX_SESSION_MIB = 64;
const IDLE_MS = 10 * 60_000;
const SWEEP_MS = 500;
/** The number of rejected clients that are reported individually per sweep. */
const MAX_REFUSED_PEERS = 20;

const { user } = readChildArguments();
const mayAccept = Promise.withResolvers<void>();
let running: Running | undefined;
const replyParts: Buffer[] = [];

const channel = connectToParent({
  keepsNetwork: true,
  frame(type, id, payload) {
    switch (type) {
      case GatewayFrame.Configure:
        void start(JSON.parse(payload.toString('utf8')) as GatewayConfiguration & InheritedSockets);
        return;
      case GatewayFrame.ReplyPart:
        replyParts.push(Buffer.from(payload));
        return;
      case GatewayFrame.Reply: {
        const response =
          replyParts.length === 0 ? payload : Buffer.concat([...replyParts.splice(0), payload]);
        running?.calls.reply(id, response);
        return;
      }
      case GatewayFrame.Failure:
        running?.calls.fail(id, payload);
        return;
      case GatewayFrame.PageResponse:
        running?.pages?.answered(id, payload);
        return;
      case GatewayFrame.Reject:
        running?.listener.close(id);
        return;
      case GatewayFrame.Place:
        running?.listener.place(id, PLACES[payload.readUInt8(0)] ?? 'outside');
        return;
      case GatewayFrame.Attested:
        attested(id, payload.toString('latin1'));
        return;
      case GatewayFrame.Limits:
        running?.setLimits(JSON.parse(payload.toString('utf8')) as GatewayLimits);
        channel.send(GatewayFrame.Renewed, id);
        return;
      case GatewayFrame.Certificates:
        renew(JSON.parse(payload.toString('utf8')) as TlsMaterial);
        channel.send(GatewayFrame.Renewed, id);
        return;
      case GatewayFrame.Sockets:
        if (running !== undefined) shareSockets(id, running.listener.headroom, running.pages);
        return;
      case GatewayFrame.Ping:
        channel.send(GatewayFrame.Ping, 0);
        return;
      case GatewayFrame.Accept:
        mayAccept.resolve();
        return;
      case GatewayFrame.Drain:
        if (running === undefined) channel.end();
        else running.drain(id);
        return;
      default:
        throw new Error(`unexpected frame of type ${type}`);
    }
  },
  closed() {
    // connectToParent exits the process, so the gateway never outlives the broker.
  },
});

interface Running {
  readonly listener: Listener;
  readonly pages: Pages | undefined;
  readonly calls: Calls;
  setLimits(limits: GatewayLimits): void;
  drain(lingerMs: number): void;
}

function attested(connection: number, spiffeId: string): void {
  const refused = running?.listener.attested(connection, spiffeId);
  if (refused !== undefined) running?.calls.refuse(refused);
}

function renew(tls: TlsMaterial): void {
  running?.listener.renew(tls);
  if (tls.pages !== undefined) running?.pages?.renew(tls.pages);
}

async function start(configuration: GatewayConfiguration & InheritedSockets): Promise<void> {
  let drainStarted = false;
  let lingersUntil = 0;
  const refused = new Map<Refusal, number>();
  const refusedPeers: RefusedPeer[] = [];
  const refuse = (reason: Refusal, peer?: () => RefusedPeer): void => {
    refused.set(reason, (refused.get(reason) ?? 0) + 1);
    if (peer !== undefined && refusedPeers.length < MAX_REFUSED_PEERS) refusedPeers.push(peer());
  };
  const endIfDrained = (): void => {
    if (listener.handshakes > 0 && performance.now() < lingersUntil) return;
    if (drainStarted && listener.size === 0 && (pages === undefined || pages.isIdle)) channel.end();
  };
  // Create the pages before listening, while the process may still read files.
  const pages =
    configuration.pages === undefined || configuration.tls.pages === undefined
      ? undefined
      : new Pages(configuration.pages, configuration.tls.pages, {
          // Approvers are few and share this process with operators.
          maxConnections: Math.min(configuration.maxConnections, configuration.maxConnectionsPerAddress),
          call: (id, payload) => channel.send(GatewayFrame.PageCall, id, payload),
          idle: endIfDrained,
          refused: refuse,
        });
  const lifetimes = new ConnectionLifetimes(configuration);
  const listener: Listener = new Listener(configuration, {
    opened: ({ number, peer, chain }) => channel.send(GatewayFrame.Open, number, openPayload(peer, chain)),
    placed: (connection) => {
      const { socket } = connection;
      if (hasInvalidAuthority(socket)) rejectInvalidAuthority(socket);
      else lifetimes.opened(connection, connections.open(socket));
      // Send GOAWAY as on the other connections, because closing would look like a rejected certificate.
      if (drainStarted) connections.drain(configuration.maxDeadlineMs);
    },
    closed: (connection) => {
      lifetimes.closed(connection);
      channel.send(GatewayFrame.Closed, connection.number);
      endIfDrained();
    },
    refused: refuse,
    refusedClient: (client) => channel.send(GatewayFrame.RefusedClient, 0, json(client)),
  });
  const incomingStreams = new IncomingStreams(configuration.maxDeadlineMs);
  const calls = new Calls(configuration, channel, listener, incomingStreams, lifetimes);
  incomingStreams.follow(
    configuration.role === 'control'
      ? (incoming, path) => serveLogFile(calls, listener, incoming, path)
      : undefined,
  );
  const methods = methodsOf(configuration.role);
  const server = new Server({
    'grpc.max_receive_message_length': MAX_RECEIVE_BYTES,
    'grpc-node.max_session_memory': MAX_SESSION_MIB,
    'grpc.max_concurrent_streams': configuration.maxStreamsPerConnection,
    'grpc.max_connection_idle_ms': IDLE_MS,
    'grpc.keepalive_time_ms': 60_000,
    'grpc.keepalive_timeout_ms': 20_000,
    'grpc.enable_channelz': 0,
    interceptors: [calls.interceptor(new Map(methods.map((method) => [method.path, method])))],
  });
  for (const { path, streaming } of methods) {
    server.register(path, unreachable, identity, identity, streaming ? 'bidi' : 'unary');
  }
  const connections = new Http2Sessions(server);

  running = {
    listener,
    pages,
    calls,
    setLimits(limits) {
      // Update in place, because the listener, workloads and calls read this object for each connection and call.
      Object.assign(configuration, limits);
      incomingStreams.maxDeadlineMs = limits.maxDeadlineMs;
      listener.resize();
      pages?.resize(Math.min(limits.maxConnections, limits.maxConnectionsPerAddress));
    },
    drain(lingerMs) {
      drainStarted = true;
      lingersUntil = performance.now() + lingerMs;
      listener.stopAccepting();
      // Sends GOAWAY. The supervisor's drain timeout limits calls that are still running.
      connections.drain(configuration.maxDeadlineMs);
      calls.drain();
      pages?.drain();
      channel.send(GatewayFrame.Draining, 0);
      endIfDrained();
    },
  };
  const { host: address, port, descriptors, isWaiting } = configuration;
  const sayReady = (): void =>
    channel.send(
      GatewayFrame.Listening,
      0,
      json({ address, port, pagesPort: pages && configuration.pages?.port }),
    );
  if (isWaiting) {
    sayReady();
    await mayAccept.promise;
    if (drainStarted) return;
  }
  let isPages = true;
  try {
    await pages?.listen(descriptors[1]!);
    isPages = false;
    // Listen last, so that no client input is read before privileges are dropped below.
    await listener.listen({ fd: descriptors[0]! });
  } catch (error) {
    const { code = 'UNKNOWN', message } = error as NodeJS.ErrnoException;
    channel.send(GatewayFrame.ListenFailed, 0, json({ code, message, isPages }));
    channel.end();
    return;
  }
  // This runs in the same event loop turn as `listen`, before any untrusted input is read.
  dropPrivileges(user);
  dropPermissions(['net', 'fs.read']);
  pages?.open();
  const reportFull = fullReporter(listener.headroom, configuration, channel);
  setInterval(() => {
    for (const [reason, count] of refused) channel.send(GatewayFrame.Refused, count, Buffer.from(reason));
    refused.clear();
    for (const peer of refusedPeers.splice(0)) channel.send(GatewayFrame.RefusedPeer, 0, json(peer));
    const now = performance.now();
    lifetimes.sweep(now);
    calls.sweep(now);
    incomingStreams.sweep(now);
    listener.closeInactive(now);
    reportFull();
    endIfDrained();
  }, SWEEP_MS).unref();
  if (!isWaiting) sayReady();
}

function openPayload(peer: string, chain: readonly Buffer[]): Buffer {
  const name = Buffer.from(peer);
  const parts: Buffer[] = [Buffer.alloc(2), name];
  parts[0]!.writeUInt16BE(name.length);
  for (const der of chain) {
    const length = Buffer.alloc(4);
    length.writeUInt32BE(der.length);
    parts.push(length, der);
  }
  return Buffer.concat(parts);
}

function json(value: unknown): Buffer {
  return Buffer.from(JSON.stringify(value));
}

function identity(bytes: Buffer): Buffer {
  return bytes;
}

function unreachable(): never {
  throw new Error('unreachable: the interceptor handles every call');
}
