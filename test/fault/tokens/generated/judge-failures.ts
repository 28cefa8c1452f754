/** No request fails that some token had the time and the room to serve. */

import type { Answer, History } from './play.ts';
import { hits, Room } from './room.ts';
import { DELAYS, type Scenario, type Span, type Trouble, WRONG_ANSWERS } from './scenario.ts';
import { HANG_LIMIT_MS, isAmong, overlaps } from './troubles.ts';
import type { Excuse, Verdicts } from './verdicts.ts';

/** A queue that formed earlier may still be there. */
const BACKLOG_MS = 1000;
/** A workload's requests within this time are judged alike. */
const STEP_MS = 200;
/** The trials of one token, which may each wait for its slow calls to end. */
const VERDICT_MS = 15_000;
const SECOND_ATTEMPT_BURST = 128;
const SECOND_ATTEMPTS_PER_SECOND = 10;

export function judgeFailures(scenario: Scenario, history: History, verdicts: Verdicts): void {
  const judged = new Map<string, boolean>();
  for (const answer of history.answers) {
    const { workload, from, until, outcome } = answer;
    const isLate = until > from + workload.deadlineMs;
    const step = from - (from % STEP_MS);
    const span = { from: step - BACKLOG_MS, until: step + STEP_MS + workload.deadlineMs };
    verdicts.count('requests');
    const serves = () => new Room(scenario, span).serves(workload);
    if (!judged.getOrInsertComputed(`${workload.name} ${step}`, serves)) continue;
    verdicts.count('requests with time and room');
    if (!isLate && (outcome === 'right' || outcome === 'wrong')) continue;
    const text = `${workload.name} got ${outcome} at ${until} ms for its request of ${from} ms`;
    verdicts.broken('served', text, excuseFor(answer, scenario, history, span));
  }
}

/** Takes from the broker one thing after another that the manual says it lacks, until no token is left for the request. */
function excuseFor(answer: Answer, drawn: Scenario, history: History, span: Span): Excuse | undefined {
  const { workload } = answer;
  const unquarantined = withQuarantines(drawn, history);
  if (!new Room(unquarantined, span).serves(workload)) return 'the token is quarantined';
  const retested = untilRetested(unquarantined);
  if (!new Room(retested, span).serves(workload)) return 'the token has not been retested since its trouble';
  const unseen = drawn.troubles.filter((trouble) => isUnseen(trouble, drawn, span));
  const blocked = unseen.map((trouble) => ({
    ...unreachable(trouble.token, trouble.from),
    until: trouble.until + HANG_LIMIT_MS,
  }));
  const room = new Room({ ...retested, troubles: [...retested.troubles, ...blocked] }, span);
  if (!room.serves(workload)) return 'stalled calls hold the sessions';
  const isCrowded = room.able(workload).some((token) => room.isCrowded(token));
  const holders = room.holders(workload).map(({ name }) => name);
  if (isCrowded && unseen.some((one) => overlaps(one, answer) && holders.includes(one.token)))
    return 'the second attempt finds no free session';
  return excuseOfAttempts(answer, new Room(drawn, span), room);
}

function excuseOfAttempts({ workload, from }: Answer, actual: Room, room: Room): Excuse | undefined {
  const able = actual.able(workload);
  const unable = actual.holders(workload).filter((token) => !able.includes(token));
  if (unable.length > 1) return 'a request gets one more attempt';
  const delays = actual
    .holders(workload)
    .flatMap((token) => actual.troublesOn(token))
    .filter((one) => isAmong([...DELAYS, 'serial'], one));
  if (delays.length === 0) return undefined;
  const slowestMs = Math.max(...room.able(workload).map((token) => room.answerMs(token, workload)));
  const stallMs = Math.max(
    50,
    workload.deadlineMs / 8,
    Math.min(8 * slowestMs, Math.max(workload.deadlineMs / 2, 3 * slowestMs)),
  );
  if (stallMs + 25 + 2 * slowestMs > workload.deadlineMs) return 'the second attempt starts too late';
  const spent = delays
    .filter((one) => hits(one, workload))
    .map((one) => ((workload.rate / one.oneIn - SECOND_ATTEMPTS_PER_SECOND) * (from - one.from)) / 1000);
  return spent.some((count) => count > SECOND_ATTEMPT_BURST)
    ? 'the budget of second attempts is spent'
    : undefined;
}

function unreachable(token: string, from: number): Trouble {
  return { kind: 'unreachable', token, from, until: Number.POSITIVE_INFINITY, ms: 0, oneIn: 1 };
}

export function withQuarantines(scenario: Scenario, { quarantines }: History): Scenario {
  const out = [...quarantines].map(([token, from]) => unreachable(token, from));
  return { ...scenario, troubles: [...scenario.troubles, ...out] };
}

/** Prolongs each trouble until the broker's next test of it is due. */
export function untilRetested(scenario: Scenario): Scenario {
  const later = scenario.troubles.flatMap((trouble): Trouble[] => {
    const { kind, from, until } = trouble;
    if (kind === 'serial' || kind === 'large-inputs-slow') return [];
    const after = { ...trouble, from: until, until: until + retestMs(trouble), oneIn: 1 };
    if (kind === 'hanging') return [{ ...after, kind: 'slow', ms: HANG_LIMIT_MS }];
    if (isAmong(DELAYS, trouble)) return [{ ...after, kind: 'slow' }];
    // A failed decryption disables the whole version.
    return [{ ...after, from, call: undefined, kind: isAmong(WRONG_ANSWERS, trouble) ? 'refusing' : kind }];
  });
  return { ...scenario, troubles: [...scenario.troubles, ...later] };
}

export function retestMs(trouble: Trouble): number {
  const { kind, from, until } = trouble;
  // The pause between failed self-tests doubles, in ticks of five seconds.
  if (!isAmong(DELAYS, trouble)) return until - from + 10_000;
  const ms = kind === 'hanging' ? HANG_LIMIT_MS : trouble.ms;
  return ms + Math.min(30_000, Math.max(8000, 15 * ms)) + 2000;
}

/** True if requests still meet the delay, because no test has found it yet or none can. */
function isUnseen(trouble: Trouble, { tokens }: Scenario, span: Span): boolean {
  const { kind, from, ms } = trouble;
  if (kind === 'hanging') return span.from < from + VERDICT_MS + 2 * HANG_LIMIT_MS;
  if (kind !== 'slow') return isAmong(DELAYS, trouble);
  const usualMs = tokens.find(({ name }) => name === trouble.token)!.ms;
  return ms <= Math.max(500, 10 * usualMs) || span.from < from + VERDICT_MS;
}
