/** Reads the other members' clocks from their heartbeats, and gives the broker's clock the majority's verdict. */

import { randomUUID } from 'node:crypto';
import { z } from 'zod';
import { aheadOfMajorityMs, MAX_CLOCK_OFFSET_MS } from '../../common/clock-majority.ts';
import type { Cluster, Peer } from '../../state/cluster/cluster.ts';
import type { BrokerClock, ClockVerdict } from './clock.ts';

const REPORT = 'clock';
const MIN_MEMBERS = 3;
/** How much a heartbeat's latency may vary. A clock must return by this much within the limit, so that it cannot flap. */
const JITTER_MS = 5000;
/** A heartbeat is fresh if it answers a challenge of at most this age. A round trip takes about three seconds. */
const FRESH_MS = 10_000;
/** How long after a peer is first heard its unproven heartbeats can hold back a broker that has no verdict yet. */
const FIRST_CONTACT_MS = 30_000;
/** A longer gap between polls is a pause, in which no proof can have arrived. */
const MAX_POLL_GAP_MS = 1000;

const challengeSchema = z.object({ run: z.string().max(36), at: z.number() });
/** A member that is still starting sends none. */
const reportSchema = z.object({
  challenge: challengeSchema,
  answers: z.array(challengeSchema),
  /** True if the member itself does not follow its system clock, as after a step or a pause of its machine. */
  abstains: z.boolean(),
  /** True if it has neither uncertainty nor unseen time of over a minute. */
  isSure: z.boolean(),
  unseenMs: z.int().nonnegative(),
});
type ClockReport = z.infer<typeof reportSchema>;

/** What a peer's latest heartbeat says about its system clock. */
interface Reading {
  readonly sentAt: number;
  /** The peer's system clock minus this broker's steady clock. */
  readonly offsetMs: number;
  readonly report: ClockReport | undefined;
  readonly isFresh: boolean;
  /** In the time that this broker has spent listening. */
  readonly firstHeardAt: number;
  /** `offsetMs` of the first fresh heartbeat. */
  readonly firstOffsetMs: number | undefined;
}

type VotingCluster = Pick<Cluster, 'peers' | 'report' | 'watch' | 'declineLeadership'>;

/**
 * A heartbeat that was delayed, replayed or read after a pause makes its sender's clock look slow. It therefore counts
 * only if it shows the same offset as the one before it, and answers a recent challenge.
 */
export class ClockVotes implements Disposable {
  readonly #cluster: VotingCluster;
  readonly #clock: BrokerClock;
  readonly #run = randomUUID();
  readonly #readings = new Map<string, Reading>();
  readonly #subscriptions = new DisposableStack();
  #hasVerdict = false;
  #polledAt = 0;
  #listenedMs = 0;

  constructor(cluster: VotingCluster, clock: BrokerClock) {
    this.#cluster = cluster;
    this.#clock = clock;
    clock.follow((wallMs) => this.#verdict(wallMs));
    const compare = (): void => {
      clock.compare();
      cluster.declineLeadership(clock.outvotedByMs() !== undefined);
    };
    compare();
    this.#subscriptions.use(cluster.watch(compare));
    this.#subscriptions.use(cluster.report(REPORT, () => this.#report()));
  }

  [Symbol.dispose](): void {
    this.#subscriptions.dispose();
  }

  #report(): ClockReport {
    const clock = this.#clock;
    return {
      challenge: { run: this.#run, at: Math.floor(clock.steadyNow()) },
      answers: this.#liveReadings().flatMap(({ report }) => report?.challenge ?? []),
      abstains: Math.abs(clock.offsetMs()) > MAX_CLOCK_OFFSET_MS,
      isSure: clock.now() - clock.earliestNow() <= MAX_CLOCK_OFFSET_MS,
      unseenMs: clock.unseenMs(),
    };
  }

  #verdict(wallMs: number): ClockVerdict {
    const members = this.#cluster.peers().length + 1;
    if (members < MIN_MEMBERS) return { kind: 'unopposed' };
    const now = this.#clock.steadyNow();
    this.#listenedMs += Math.min(now - this.#polledAt, MAX_POLL_GAP_MS);
    this.#polledAt = now;
    const fresh = this.#liveReadings().filter(({ isFresh }) => isFresh);
    const verdict = verdictOf(wallMs - now, fresh, members);
    this.#hasVerdict ||= verdict.kind !== 'undecided';
    if (this.#hasVerdict) return verdict;
    // Proof takes a few heartbeats, and a broker that has started with a wrong clock must not act on it meanwhile.
    const early = [...this.#readings.values()].filter(
      (one) => this.#listenedMs - one.firstHeardAt < FIRST_CONTACT_MS,
    );
    const suspicion = verdictOf(wallMs - now, [...new Set([...fresh, ...early])], members);
    return suspicion.kind === 'outvoted' ? { ...suspicion, kind: 'suspected' } : verdict;
  }

  #liveReadings(): Reading[] {
    const live = this.#cluster.peers().filter(({ isLive }) => isLive);
    return live.map((peer) => this.#read(peer));
  }

  #read({ origin, sentAt, silentMs, reports }: Peer): Reading {
    const before = this.#readings.get(origin);
    if (before !== undefined && before.sentAt === sentAt) return before;
    const now = this.#clock.steadyNow();
    const offsetMs = sentAt + silentMs - now;
    const report = reportSchema.safeParse(reports[REPORT]).data;
    const isRepeated = before !== undefined && Math.abs(offsetMs - before.offsetMs) <= JITTER_MS;
    const isAnswer = report?.answers.some(({ run, at }) => run === this.#run && now - at <= FRESH_MS);
    const isFresh = isRepeated && isAnswer === true;
    const firstOffsetMs = before?.firstOffsetMs ?? (isFresh ? offsetMs : undefined);
    const firstHeardAt = before?.firstHeardAt ?? this.#listenedMs;
    const reading = { sentAt, offsetMs, report, isFresh, firstHeardAt, firstOffsetMs };
    this.#readings.set(origin, reading);
    return reading;
  }
}

/** @param ownMs the offset of this broker's system clock, as in `Reading` */
function verdictOf(ownMs: number, readings: readonly Reading[], members: number): ClockVerdict {
  const votes = readings.filter(({ report }) => report?.abstains !== true).map(({ offsetMs }) => offsetMs);
  const aheadMs = aheadOfMajorityMs(ownMs, votes, members);
  if (aheadMs !== undefined) return { kind: 'outvoted', aheadMs };
  const isMajorityWith = (peers: readonly Reading[]): boolean => 2 * (peers.length + 1) > members;
  const agreeing = readings.filter(
    ({ offsetMs }) => Math.abs(offsetMs - ownMs) <= MAX_CLOCK_OFFSET_MS - JITTER_MS,
  );
  if (!isMajorityWith(agreeing)) return { kind: 'undecided' };
  const witnesses = agreeing.filter(canConfirm);
  if (!isMajorityWith(witnesses)) return { kind: 'unopposed' };
  return { kind: 'confirmed', unseenMs: Math.max(...witnesses.map(({ report }) => report?.unseenMs ?? 0)) };
}

/** A bad time server steps all members' clocks together, and they must not confirm that step to each other. */
function canConfirm({ report, offsetMs, firstOffsetMs = offsetMs }: Reading): boolean {
  if (report?.isSure === true) return true;
  if (report?.abstains === true) return false;
  return Math.abs(offsetMs - firstOffsetMs) <= MAX_CLOCK_OFFSET_MS;
}
