/** Parses the payloads of gateway frames. Each function throws on a malformed payload, which kills that gateway. */

import { z } from 'zod';
import { readTimestamp, TIMESTAMP_BYTES } from '../../../../hsm-adapters/processes/shared-clock.ts';
import { RequestTrace } from '../../../common/telemetry/traces/request-trace.ts';
import {
  ARRIVAL_BYTES,
  CHAIN_FAULTS,
  type GatewayRequest,
  MAX_METADATA_BYTES,
  MAX_REFUSED_PEER_BYTES,
  MAX_TRACEPARENT_BYTES,
  REFUSALS,
  type RefusedClient,
  type RefusedPeer,
} from '../protocol.ts';
import type { Peer } from './gateway-supervisor.ts';
import { ProtocolError } from './listener-process.ts';

const MAX_CHAIN_BYTES = 128 * 1024;

/** Parses the prefix of a `TIMED` request. */
export function traceOf(payload: Buffer): RequestTrace {
  const length = payload[TIMESTAMP_BYTES] ?? 0;
  if (payload.length < ARRIVAL_BYTES || length > MAX_TRACEPARENT_BYTES)
    throw new ProtocolError('arrival is malformed');
  const at = TIMESTAMP_BYTES + 1;
  return new RequestTrace(readTimestamp(payload, 0), payload.toString('latin1', at, at + length));
}

export function withMetadata({ connection, method, deadline, payload }: GatewayRequest): GatewayRequest {
  let at = 0;
  const next = (): string => {
    const length = at + 2 > payload.length ? 0 : payload.readUInt16BE(at);
    at += 2 + length;
    if (length > MAX_METADATA_BYTES || at > payload.length) throw new ProtocolError('metadata is malformed');
    return payload.toString('latin1', at - length, at);
  };
  const credential = next();
  const proof = next();
  return {
    connection,
    method,
    deadline,
    payload: payload.subarray(at),
    ...(credential === '' ? {} : { credential }),
    ...(proof === '' ? {} : { proof }),
  };
}

export function readRefusedPeer(payload: Buffer): RefusedPeer {
  if (payload.length > MAX_REFUSED_PEER_BYTES) throw new ProtocolError('refused client is malformed');
  const { reason, why, peer, ...rest } = JSON.parse(payload.toString('utf8')) as Record<string, unknown>;
  const known = REFUSALS.find((refusal) => refusal === reason);
  const { certificate, claimedSpiffeId } = rest;
  if (
    known === undefined ||
    typeof why !== 'string' ||
    typeof peer !== 'string' ||
    !isTextOrAbsent(certificate) ||
    !isTextOrAbsent(claimedSpiffeId)
  )
    throw new ProtocolError('refused client is malformed');
  return { reason: known, why, peer, certificate, claimedSpiffeId };
}

const DIGEST = z.string().regex(/^[0-9a-f]{64}$/);
const REFUSED_CLIENT = z.object({
  reason: z.enum(REFUSALS),
  key: DIGEST,
  chain: z.object({ spiffeId: z.string(), root: DIGEST, fault: z.enum(CHAIN_FAULTS).optional() }).optional(),
});

export function readRefusedClient(payload: Buffer): RefusedClient {
  if (payload.length > MAX_REFUSED_PEER_BYTES) throw new ProtocolError('refused client is malformed');
  const { data } = REFUSED_CLIENT.safeParse(JSON.parse(payload.toString('utf8')));
  if (data === undefined) throw new ProtocolError('refused client is malformed');
  return data;
}

function isTextOrAbsent(value: unknown): value is string | undefined {
  return value === undefined || typeof value === 'string';
}

export function readPeer(payload: Buffer): Peer {
  if (payload.length < 2 || payload.length > MAX_CHAIN_BYTES)
    throw new ProtocolError('connection is malformed');
  const nameEnd = 2 + payload.readUInt16BE(0);
  const chain: Buffer[] = [];
  let at = nameEnd;
  while (at + 4 <= payload.length) {
    const end = at + 4 + payload.readUInt32BE(at);
    if (end > payload.length) break;
    // Copy the certificate, because it lives as long as the connection.
    chain.push(Buffer.from(payload.subarray(at + 4, end)));
    at = end;
  }
  if (at !== payload.length || chain.length === 0) throw new ProtocolError('connection is malformed');
  return { peer: payload.toString('utf8', 2, nameEnd), chain };
}
