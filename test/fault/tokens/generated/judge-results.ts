/** Every result that the broker releases is right. */

import { untilRetested, withQuarantines } from './judge-failures.ts';
import type { Answer, History } from './play.ts';
import { hits, Room } from './room.ts';
import { type Scenario, type Trouble, WRONG_ANSWERS } from './scenario.ts';
import { isAmong, overlaps } from './troubles.ts';
import type { Excuse, Verdicts } from './verdicts.ts';

/** The known-answer test's period, and its wait behind other keys and calls. */
const KNOWN_ANSWER_MS = 15_000 + 5000;

export function judgeResults(scenario: Scenario, history: History, verdicts: Verdicts): void {
  for (const answer of history.answers.filter(({ outcome }) => outcome === 'wrong')) {
    const { workload, from } = answer;
    const causes = scenario.troubles.filter(
      (one) => isAmong(WRONG_ANSWERS, one) && overlaps(one, answer) && hits(one, workload),
    );
    const excuse = causes.map((cause) => excuseFor(answer, cause, scenario, history)).find(Boolean);
    verdicts.broken('right', `${workload.name} got a wrong result for its request of ${from} ms`, excuse);
  }
}

function excuseFor(answer: Answer, cause: Trouble, scenario: Scenario, history: History): Excuse | undefined {
  const { operation, rate } = answer.workload;
  if (operation === 'sign') return undefined;
  // A token's first use of a key after the period starts the test.
  const isTested = cause.oneIn === 1 && answer.from > cause.from + KNOWN_ANSWER_MS + 4000 / rate;
  if (isTested) return undefined;
  const opens = operation === 'decrypt' || operation === 're-encrypt';
  if (opens && cause.kind === 'wrong-bit' && cause.call !== 'encrypt') return 'no peer confirms a plaintext';
  // A token's own check finds a wrong bit in a new MAC or ciphertext.
  if (cause.kind === 'wrong-bit' && operation !== 'verify-mac') return undefined;
  return hadPeer(answer, cause, scenario, history) ? undefined : 'no peer could confirm the answer';
}

function hadPeer(answer: Answer, cause: Trouble, scenario: Scenario, history: History): boolean {
  const room = new Room(untilRetested(withQuarantines(scenario, history)), answer);
  const others = room.holders(answer.workload).filter(({ name }) => name !== cause.token);
  // The broker asks one peer, which may be any of them.
  return (
    others.length > 0 &&
    others.every((token) => {
      if (history.full.get(token.name)!.some((full) => overlaps(full, answer))) return false;
      return room.troublesOn(token).every((trouble) => !hits(trouble, answer.workload));
    })
  );
}
