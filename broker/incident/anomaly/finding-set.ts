/** Holds a bounded set of findings and merges repeats into them. */

import { BoundedMap } from '../../../policy/names/bounded-map.ts';
import { HOUR_MS } from './baseline.ts';
import type { Finding, Observation, Signal } from './signals.ts';

const MAX_WORKLOADS_PER_GROUP = 1000;
const MAX_PER_WORKLOAD = 8;
const MAX_ACKNOWLEDGED = 1000;
const MAX_LEAVES = 10;

export interface Changes {
  readonly raised: Finding[];
  /** Earlier findings whose count has grown. */
  readonly repeated: Finding[];
}

/** New workloads have their own group, so that a flood of IDs cannot crowd out other first uses. */
function groupOf(signal: Signal, value: string): string {
  return signal === 'first-use' && value === '' ? 'new-workload' : signal;
}

function isQuiet({ lastAt }: Finding, time: number): boolean {
  return time - lastAt > HOUR_MS;
}

/** A match of an expected pattern is already recorded, so it makes room without a loss. */
function isEvictable(finding: Finding, time: number): boolean {
  return finding.pattern !== undefined || isQuiet(finding, time);
}

function lossOf(evicted: readonly Finding[]): number {
  return evicted.filter(({ pattern }) => pattern === undefined).length;
}

export class FindingSet {
  /** Open findings that were discarded, and anomalous entries that raised none, for lack of room. */
  dropped = 0;
  /** By group and workload, oldest first. */
  readonly #open = new Map<string, BoundedMap<string, Finding[]>>();
  readonly #acknowledged: Finding[] = [];
  readonly #raised = new Set<Finding>();
  readonly #repeated = new Set<Finding>();

  all(): Finding[] {
    const open = [...this.#open.values()].flatMap((group) => [...group.values()].flat());
    return [...this.#acknowledged, ...open];
  }

  openOf(workload: string): Finding[] {
    return [...this.#open.values()].flatMap((group) => group.get(workload) ?? []);
  }

  escalate(finding: Finding, why: string): void {
    if (finding.alert !== undefined || finding.expected !== undefined) return;
    finding.alert = why;
    if (!this.#raised.has(finding)) this.#repeated.add(finding);
  }

  /** Returns the open finding that a repeat belongs to. A burst or a canary request after a quiet hour is no repeat. */
  match(signal: Signal, value: string, { workload, time }: Observation): Finding | undefined {
    const own = this.#open.get(groupOf(signal, value))?.get(workload);
    if (own === undefined) return undefined;
    const same = own.findLast((finding) => finding.value === value);
    const isEpisode = value === '' || signal === 'canary';
    if (same !== undefined && !(isEpisode && isQuiet(same, time))) return same;
    return own.length >= MAX_PER_WORKLOAD && !own.some((one) => isEvictable(one, time))
      ? own.at(-1)
      : undefined;
  }

  repeat(finding: Finding, { leaf, time, count, isUnverified }: Observation): void {
    const { leaves } = finding;
    // Two meters of one signal can report the same entry.
    if (leaves.at(-1) === leaf) return;
    leaves[Math.min(leaves.length, MAX_LEAVES - 1)] = leaf;
    finding.count += count;
    finding.lastAt = time;
    if (!isUnverified) finding.verifiedAt = time;
    if (!this.#raised.has(finding)) this.#repeated.add(finding);
  }

  raise(finding: Finding): void {
    const group = this.#group(finding);
    const own = group.get(finding.workload);
    if (own !== undefined && own.length >= MAX_PER_WORKLOAD) {
      const index = own.findIndex((one) => isEvictable(one, finding.lastAt));
      this.dropped += lossOf(own.splice(index, 1));
    } else if (own === undefined && group.size >= MAX_WORKLOADS_PER_GROUP) {
      const [workload, oldest] = group.oldest()!;
      group.delete(workload);
      // An evicted active finding would be raised again by its next entry. Only a canary is worth that.
      if (finding.signal !== 'canary' && !oldest.every((one) => isEvictable(one, finding.lastAt))) {
        group.set(workload, oldest);
        this.dropped++;
        return;
      }
      this.dropped += lossOf(oldest);
    }
    this.add(finding);
    this.#raised.add(finding);
  }

  /** Stores a finding without reporting it as raised. */
  add(finding: Finding): void {
    if (finding.isAcknowledged) {
      if (this.#acknowledged.push(finding) > MAX_ACKNOWLEDGED) this.#acknowledged.shift();
      return;
    }
    const group = this.#group(finding);
    group.set(finding.workload, [...(group.get(finding.workload) ?? []), finding]);
  }

  acknowledge(id: string): Finding | undefined {
    const finding = this.all().find((one) => one.id === id && !one.isAcknowledged);
    if (finding === undefined) return undefined;
    const group = this.#group(finding);
    const others = group.get(finding.workload)!.filter((one) => one !== finding);
    if (others.length > 0) group.set(finding.workload, others);
    else group.delete(finding.workload);
    finding.isAcknowledged = true;
    this.add(finding);
    return finding;
  }

  takeChanges(): Changes {
    const changes = { raised: [...this.#raised], repeated: [...this.#repeated] };
    this.#raised.clear();
    this.#repeated.clear();
    return changes;
  }

  #group({ signal, value }: Finding): BoundedMap<string, Finding[]> {
    const name = groupOf(signal, value);
    if (!this.#open.has(name)) this.#open.set(name, new BoundedMap(Infinity));
    return this.#open.get(name)!;
  }
}
