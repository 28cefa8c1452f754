/** Wraps a cluster's control methods to enforce the grace period, explain database errors and list confirmations. */

import type { Method } from '../../../base/methods.ts';
import { Failure } from '../../../common/errors/failure.ts';
import type { Caller } from '../../../identity/caller.ts';
import type { CallerValidator } from '../../../identity/caller-validator.ts';
import type { Call } from '../../../keyuse/idempotency/call.ts';
import { codec } from '../../../proto/codec.ts';
import type { Confirmed } from '../../../proto/gen/lastmile/v1/Confirmed.ts';
import type { UnconfirmedBroker } from '../../../proto/gen/lastmile/v1/UnconfirmedBroker.ts';
import { type Cluster, type Peer, UNCOMPARED } from '../../../state/cluster/cluster.ts';
import { type Freshness, staleReplicaFailure } from '../../../state/cluster/freshness.ts';
import type { Handler } from '../../wire/handler.ts';
import { effectOf } from './method-effects.ts';

interface ClusterMiddlewareOptions {
  readonly cluster: Pick<
    Cluster,
    'origin' | 'writeBlockedReason' | 'unsentCount' | 'confirmed' | 'isUncompared' | 'hold'
  >;
  readonly freshness: Freshness;
  readonly graceOf: (peer: Peer) => number;
  readonly callerValidator: Pick<CallerValidator, 'refuse' | 'rejectionReason'>;
  /** Workloads use this listener too, and callers without a role must not learn the database's address. */
  readonly hasRole: (spiffeId: string, method: string) => boolean;
}

/** How long to wait for a running but unresponsive broker. A healthy broker confirms in milliseconds. */
const CONFIRM_MS = 3000;
/** A replica is no older than this while its broker follows the database, even if it cannot write. */
const FOLLOWING_MS = 500;
const OUT_OF_TOUCH =
  'this broker cannot synchronise with its cluster, so its answer may lack recent changes at other members';
const MEMBER_ABSENT =
  'a member is absent since a database failover, so this answer may lack recent changes at that member';

const confirmedCodec = codec<Confirmed, object>('lastmile.v1.Confirmed');

export function clusterMiddleware(
  options: ClusterMiddlewareOptions,
): (method: Method, handler: Handler) => Handler {
  const { cluster, freshness, callerValidator } = options;

  async function confirmation(call: Call, takesAway: boolean, showsCause: boolean): Promise<Uint8Array> {
    const withinMs = Math.max(0, Math.min(CONFIRM_MS, call.answerBy - performance.now()));
    const { confirmed, unconfirmed } = await cluster.confirmed(withinMs);
    const isConfirmedByPeers = confirmed.length > 0 && unconfirmed.length === 0;
    const isUnsent =
      !isConfirmedByPeers && cluster.unsentCount > 0 && cluster.writeBlockedReason !== undefined;
    const why = showsCause ? cluster.writeBlockedReason : 'this broker cannot synchronise with the cluster';
    return confirmedCodec.encode({
      confirmation: {
        confirmed: [cluster.origin, ...confirmed.map(({ origin }) => origin)],
        unconfirmed: unconfirmed.map((peer) =>
          isUnsent ? { origin: peer.origin, state: 'not-told' } : lagOf(peer, options.graceOf(peer)),
        ),
        takesAway,
        unsent: isUnsent ? (why ?? '') : '',
      },
    });
  }

  function withCause(failure: Failure): Failure {
    const { reason, message, performed, metadata, cause } = failure;
    const why = cause instanceof Error ? cause.message : cluster.writeBlockedReason;
    if (why === undefined || message.includes(why)) return failure;
    return new Failure(reason, `${message}: ${why}`, { performed, metadata, cause });
  }

  function isOperator(caller: Caller, { service, name }: Method): boolean {
    if (!options.hasRole(caller.identity.spiffeId.id, `${service}.${name}`)) return false;
    return callerValidator.rejectionReason(caller) === undefined;
  }

  function caveatOf(method: Method): Confirmed | undefined {
    if (!takesCaveat(method)) return undefined;
    if (cluster.isUncompared) return { caveat: UNCOMPARED };
    const isOutOfTouch = cluster.writeBlockedReason !== undefined && freshness.ageMs() > FOLLOWING_MS;
    if (isOutOfTouch) return { staleness: OUT_OF_TOUCH };
    return cluster.hold === undefined ? undefined : { staleness: MEMBER_ABSENT };
  }

  async function handle(
    method: Method,
    handler: Handler,
    ...request: Parameters<Handler>
  ): Promise<Uint8Array> {
    const [caller, call] = request;
    const { isShared, takesAway, grants } = effectOf(method);
    if (grants && freshness.isBeyondGrace()) {
      throw await callerValidator.refuse(
        caller,
        call,
        `${method.service}.${method.name}`,
        staleReplicaFailure(),
      );
    }
    const caveat = caveatOf(method);
    const answer = await handler(...request);
    // Concatenated protobuf messages decode as one message with the fields of both.
    if (isShared) {
      return Buffer.concat([answer, await confirmation(call, takesAway, isOperator(caller, method))]);
    }
    return caveat === undefined ? answer : Buffer.concat([answer, confirmedCodec.encode(caveat)]);
  }

  return (method, handler) => async (caller: Caller, call, payload) => {
    try {
      return await handle(method, handler, caller, call, payload);
    } catch (error) {
      const isOfCluster = error instanceof Failure && error.reason === 'STATE_UNAVAILABLE';
      throw isOfCluster && isOperator(caller, method) ? withCause(error) : error;
    }
  };
}

/** The status has the caveat among its warnings instead, and audit queries among their gaps. */
function takesCaveat({ service, name }: Method): boolean {
  return service !== 'Audit' && name !== 'GetStatus';
}

/**
 * Estimates how long a peer may keep using its stale replica. A silent peer last synchronised around its last
 * heartbeat. A live or never-seen peer may have synchronised just before the change.
 */
function lagOf({ origin, isLive, hasStopped, silentMs }: Peer, graceMs: number): UnconfirmedBroker {
  const hasHeartbeat = Number.isFinite(silentMs);
  const state = isLive ? 'behind' : hasStopped ? 'stopped' : hasHeartbeat ? 'silent' : 'never-heard';
  const usedMs = isLive || !hasHeartbeat ? 0 : silentMs;
  return { origin, state, mayGoOnSeconds: Math.max(0, Math.ceil((graceMs - usedMs) / 1000)) };
}
