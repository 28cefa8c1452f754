/** Collects one broker's data for a staged rollout: simulation results and live traffic counts. */

import type { PolicySet } from '../../../../policy/decision.ts';
import { type Counted, Simulation } from '../../../../policy/replay/replay.ts';
import type { Reason } from '../../../proto/reasons.ts';
import type { ActivationReader } from '../activations.ts';
import { inSlices } from '../in-slices.ts';
import type { SimulationCounts, StageReport, Traffic } from './verdict.ts';

const DENIALS: ReadonlySet<Reason> = new Set(['POLICY_DENIED', 'RATE_LIMITED', 'APPROVAL_REQUIRED']);
/** Outcomes that the caller causes regardless of the policy. */
const IGNORED_REASONS: ReadonlySet<Reason> = new Set(['CANCELLED', 'CIPHERTEXT_REJECTED']);
const RECENT = { entries: 10_000, ms: 86_400_000, slice: 256 } as const;

type Decided = { readonly decision: string };

const emptyTraffic = (): Traffic => ({ requests: 0, denied: 0, failed: 0, served: 0, logMs: 0 });

export class CanaryRun {
  /** The activation's ID. */
  readonly id: string;
  /** Once set, this broker stops enforcing the staged policy. */
  fault: string | undefined;
  foreseen: SimulationCounts | undefined;
  readonly #now: () => number;
  #step = 0;
  #since: number;
  #traffic = emptyTraffic();

  /** @param now monotonic milliseconds */
  constructor(id: string, now: () => number) {
    this.id = id;
    this.#now = now;
    this.#since = now();
  }

  /** Resets the counters for a new step. Call it once that step's policy is active on this broker. */
  enter(step: number): void {
    if (step === this.#step) return;
    this.#step = step;
    this.#since = this.#now();
    this.#traffic = emptyTraffic();
  }

  /** @param reason undefined if the request succeeded */
  count(reason: Reason | undefined, milliseconds: number): void {
    const traffic = this.#traffic;
    if (reason !== undefined && IGNORED_REASONS.has(reason)) return;
    traffic.requests++;
    if (reason !== undefined) traffic[DENIALS.has(reason) ? 'denied' : 'failed']++;
    else {
      traffic.served++;
      traffic.logMs += Math.log1p(milliseconds);
    }
  }

  report(): StageReport {
    const { id, fault, foreseen } = this;
    const heldMs = Math.floor(this.#now() - this.#since);
    return { id, step: this.#step, heldMs, fault, foreseen, traffic: { ...this.#traffic } };
  }
}

export async function simulateRecentRequests(
  audit: { readonly size: number; readonly reader: Pick<ActivationReader, 'read'> },
  policies: { readonly active: PolicySet; readonly staged: PolicySet },
  signal: AbortSignal,
): Promise<SimulationCounts> {
  // Do not explain changed decisions, because each explanation scans every rule.
  const active = new Simulation(policies.active, { maxFlips: 0 });
  const staged = new Simulation(policies.staged, { maxFlips: 0 });
  const since = Date.now() - RECENT.ms;
  const { size } = audit;
  const counts = { requests: 0, denied: 0, nowDenied: 0, unjudged: 0 };
  const waiting: Decided[] = [];
  const play = (): Promise<void> =>
    inSlices(waiting.splice(0), (entry) => addOutcomes(counts, entry, active.add(entry), staged.add(entry)));
  for await (const { leafIndex, entry } of audit.reader.read(
    Math.max(0, size - RECENT.entries),
    () => undefined,
  )) {
    signal.throwIfAborted();
    if (leafIndex >= size) break;
    if (Date.parse(entry.time) >= since && waiting.push(entry) >= RECENT.slice) await play();
  }
  await play();
  return counts;
}

function addOutcomes(counts: SimulationCounts, entry: Decided, active?: Counted, staged?: Counted): void {
  if (staged === undefined || staged.outcome === 'cannot replay') return;
  const { outcome, requests } = staged;
  counts.requests += requests;
  if (outcome === 'lacks content') {
    // Until live traffic shows otherwise, expect the recorded decision.
    if (entry.decision === 'deny') counts.denied += requests;
    counts.unjudged += requests;
  }
  if (outcome === 'still denied' || outcome === 'now denied') counts.denied += requests;
  // Discount requests that an earlier policy allowed and the active one already denies.
  if (outcome === 'now denied' && active?.outcome !== 'now denied') counts.nowDenied += requests;
}
