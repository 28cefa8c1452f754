/** Detects anomalous key use in a stream of audit entries. It does no I/O and reads no clock. */

import { operationsReturning } from '../../../policy/operations.ts';
import {
  accept,
  DAY_MS,
  DECRYPTIONS,
  DENIALS,
  emptyBaseline,
  HOUR_MS,
  HOURLY_DECRYPTIONS,
  HOURLY_USES,
  hasRegularHours,
  type Meter,
  peakAt,
  raisePeak,
  record,
  slotOf,
  USES,
} from './baseline.ts';
import { type ExpectedPatterns, matchText } from './expected.ts';
import { type Changes, FindingSet } from './finding-set.ts';
import { networkOf } from './network.ts';
import { coinciding, isLarge } from './severity.ts';
import type { Finding, Observation, Signal } from './signals.ts';
import {
  capacityOf,
  type Learned,
  learnedOf,
  mergeLearned,
  NOVELTIES,
  type Novelty,
  valueCount,
  type Workload,
} from './workload.ts';

interface DetectorOptions {
  /** How long the broker, and then each new workload, is observed before it is judged. Default: 7 days. */
  readonly learningMs?: number;
  readonly maxWorkloads?: number;
  /** Called for every entry that names a key. */
  readonly isCanary?: (key: string) => boolean;
  /** Returns the measurements that a rule or the configuration lists. Called only when a measurement is new. */
  readonly pinsOf?: ((rule: string) => readonly string[]) | undefined;
  readonly patterns?: ExpectedPatterns;
  /** A signal that is off does not make another one an alert. */
  readonly isOff?: (signal: Signal) => boolean;
  /** Called when a workload's baseline changes. */
  readonly onLearned?: (workload: string) => void;
}

/** Over all workloads. */
const MAX_VALUES = 1_000_000;
const MAX_CACHED_PEERS = 65_536;
/** Longer than the period of a monthly job. */
const IDLE_MS = 35 * DAY_MS;
const DECRYPTING = new Set([...operationsReturning('plaintext'), 're-encrypt']);

/** Survives JSON. It shares objects with the detector, so serialize it before the next `observe`. */
export interface DetectorState {
  readonly startedAt: number | null;
  readonly workloads: readonly Workload[];
  readonly findings: readonly Finding[];
  readonly losses: Losses;
}

/** Counts what the memory bounds have cost. Detection is incomplete if any count is above zero. */
interface Losses {
  /** Idle workloads that were forgotten to make room. */
  evictedWorkloads: number;
  /** Entries that were checked only for canary keys, because there was no room for their workload. */
  untrackedEntries: number;
  /** Signals turned off for one workload each, because it had too many values to learn. */
  saturatedSignals: number;
  droppedFindings: number;
}

interface DetectorStatus extends Losses {
  readonly workloads: number;
  /** The end of the broker's learning period, or undefined before the first entry. */
  readonly learningUntil: number | undefined;
}

export class AnomalyDetector {
  readonly #learningMs: number;
  readonly #maxWorkloads: number;
  readonly #isCanary: (key: string) => boolean;
  readonly #options: DetectorOptions;
  readonly #workloads = new Map<string, Workload>();
  readonly #findings = new FindingSet();
  readonly #networks = new Map<string, string>();
  readonly #losses = { evictedWorkloads: 0, untrackedEntries: 0, saturatedSignals: 0 };
  #startedAt: number | null = null;
  #sweptAt = 0;
  #values = 0;
  /** The ID of the finding that follows one which has outgrown its expected pattern. */
  #overBound = '';

  /** @param state an earlier result of `exportState` */
  constructor(options: DetectorOptions = {}, state?: DetectorState) {
    this.#learningMs = options.learningMs ?? 7 * DAY_MS;
    this.#maxWorkloads = options.maxWorkloads ?? 50_000;
    this.#isCanary = options.isCanary ?? (() => false);
    this.#options = options;
    if (state === undefined) return;
    const { droppedFindings, ...losses } = state.losses;
    this.#startedAt = state.startedAt;
    this.#losses = losses;
    this.#findings.dropped = droppedFindings;
    for (const finding of state.findings) this.#findings.add(finding);
    for (const workload of state.workloads) {
      this.#workloads.set(workload.id, workload);
      this.#values += valueCount(workload);
      options.onLearned?.(workload.id);
    }
  }

  /** Entries must arrive in log order. Their times are the detector's only clock. */
  observe(seen: Observation): void {
    const { key, time } = seen;
    // A pruned row has no time.
    if (!(time >= 0)) return;
    this.#startedAt ??= time;
    if (key !== '' && this.#isCanary(key) && !this.#merge('canary', key, seen)) {
      const outcome = seen.isDenied ? 'denied' : 'allowed';
      const text = `Requested ${seen.operation} with the canary key ${key}, which no workload should use. The request was ${outcome}.`;
      this.#raise('canary', key, seen, text).alert = 'a canary key';
    }
    if (!seen.isReported) this.#checkBaseline(seen, this.#startedAt);
  }

  #checkBaseline(seen: Observation, startedAt: number): void {
    const { key, time } = seen;
    const workload = this.#workloads.get(seen.workload) ?? this.#admit(seen);
    if (workload === undefined) return;
    // A clock that steps back must not reopen the learning period.
    workload.lastAt = Math.max(workload.lastAt, time);
    const isBrokerLearning = time - startedAt < this.#learningMs;
    if (workload.since === null && !seen.isDenied) this.#start(workload, seen, isBrokerLearning);
    const age = workload.since === null ? -1 : workload.lastAt - workload.since;
    const isLearning = age < this.#learningMs;
    // A denied request proves nothing about normal use, so it is judged but never learned.
    if (!(isLearning && seen.isDenied)) {
      this.#checkValue(workload, 'new-issuer', seen.issuer, seen, isLearning);
      this.#checkValue(workload, 'new-network', this.#networkOf(seen.peer), seen, isLearning);
      this.#checkValue(workload, 'new-measurement', seen.measurement, seen, isLearning);
    }
    const counted = seen.isRoutine ? { ...seen, isUnverified: true } : seen;
    if (seen.isDenied) {
      // A new workload gets no time in which to probe the policy.
      this.#checkDenials(workload, counted, isBrokerLearning);
      return;
    }
    // An entry can raise only one finding per signal.
    if (workload.pattern === undefined || this.#options.patterns?.isActive(workload.pattern, time))
      this.#checkValue(workload, 'first-use', key, seen, isLearning);
    else {
      const text = `Is still active after the end of ${workload.pattern}, which covered its first request. Its baseline was not reviewed.`;
      workload.pattern = this.#raise('first-use', '', seen, text).pattern;
    }
    this.#checkCount(workload, USES, counted, isLearning);
    this.#checkCount(workload, HOURLY_USES, counted, isLearning || age < DAY_MS);
    if (!DECRYPTING.has(seen.operation)) return;
    this.#checkCount(workload, DECRYPTIONS, counted, isLearning);
    this.#checkCount(workload, HOURLY_DECRYPTIONS, counted, isLearning);
  }

  #checkDenials(workload: Workload, seen: Observation, isLearning: boolean): void {
    if (!seen.isWaiting) this.#checkCount(workload, DENIALS, seen, isLearning);
  }

  /** Returns the findings raised or repeated since the last call. Later repeats update the same objects. */
  takeChanges(): Changes {
    return this.#findings.takeChanges();
  }

  /** Returns the open findings and the most recently acknowledged ones. */
  findings(): Finding[] {
    return this.#findings.all();
  }

  /**
   * Closes an open finding, or returns undefined if there is none with this ID.
   * @param isExpected adds the behaviour to the baseline. Pass false for real misuse, so that it is reported again.
   */
  acknowledge(id: string, isExpected = true): Finding | undefined {
    const finding = this.#findings.acknowledge(id);
    const workload = finding && this.#workloads.get(finding.workload);
    if (finding === undefined || workload === undefined || !isExpected) return finding;
    for (const [slot, count] of Object.entries(finding.peaks)) {
      raisePeak(workload, Number(slot), count);
      accept(workload, Number(slot), count, finding.lastAt);
    }
    this.#options.onLearned?.(workload.id);
    const signal = finding.signal as Novelty;
    const known = workload.known[signal];
    if (known && finding.value !== '' && !known.includes(finding.value)) {
      if (known.push(finding.value) > capacityOf(workload, signal)) known.shift();
      else this.#values++;
    }
    return finding;
  }

  get startedAt(): number | null {
    return this.#startedAt;
  }

  /** @param self this broker's origin */
  learned(id: string, self: string): Learned | undefined {
    const workload = this.#workloads.get(id);
    return workload && learnedOf(workload, self);
  }

  /** Adds what another broker has learned. The cluster has one learning period. Returns true if the baseline grew. */
  adopt(learned: Learned, startedAt: number | null, sender: string, self: string): boolean {
    if (startedAt !== null) this.#startedAt = Math.min(this.#startedAt ?? startedAt, startedAt);
    const { id, since } = learned;
    const workload = this.#workloads.get(id) ?? this.#admit({ workload: id, time: since ?? 0 });
    if (workload === undefined) return false;
    this.#values -= valueCount(workload);
    const hasGrown = mergeLearned(workload, learned, sender, self);
    this.#values += valueCount(workload);
    if (hasGrown) this.#options.onLearned?.(id);
    return hasGrown;
  }

  status(): DetectorStatus {
    const learningUntil = this.#startedAt === null ? undefined : this.#startedAt + this.#learningMs;
    return { ...this.#allLosses(), workloads: this.#workloads.size, learningUntil };
  }

  exportState(): DetectorState {
    const workloads = [...this.#workloads.values()];
    return { startedAt: this.#startedAt, workloads, findings: this.findings(), losses: this.#allLosses() };
  }

  #allLosses(): Losses {
    return { ...this.#losses, droppedFindings: this.#findings.dropped };
  }

  /** Never evicts an active workload, so a flood of new IDs cannot erase a baseline. */
  #admit({ workload: id, time }: Pick<Observation, 'workload' | 'time'>): Workload | undefined {
    if (this.#workloads.size >= this.#maxWorkloads) this.#evictIdle(time);
    if (this.#workloads.size >= this.#maxWorkloads) {
      this.#losses.untrackedEntries++;
      return undefined;
    }
    const known = { 'first-use': [], 'new-issuer': [], 'new-network': [], 'new-measurement': [] };
    const workload = Object.assign(emptyBaseline(), { id, since: null, lastAt: time, known });
    this.#workloads.set(id, workload);
    return workload;
  }

  #evictIdle(time: number): void {
    if (Math.abs(time - this.#sweptAt) < 60_000) return;
    this.#sweptAt = time;
    for (const workload of this.#workloads.values()) {
      const { id, since, elsewhere = {} } = workload;
      const lastAt = Math.max(workload.lastAt, ...Object.values(elsewhere).map(({ at }) => at));
      const isShortLived = lastAt - (since ?? lastAt) < HOUR_MS;
      if (time - lastAt <= (isShortLived ? HOUR_MS : IDLE_MS)) continue;
      this.#workloads.delete(id);
      this.#values -= valueCount(workload);
      this.#losses.evictedWorkloads++;
    }
  }

  /** Reports a new workload once, because its learning period would otherwise hide an attacker's fresh identity. */
  #start(workload: Workload, seen: Observation, isBrokerLearning: boolean): void {
    workload.since = seen.time;
    this.#options.onLearned?.(workload.id);
    if (isBrokerLearning || this.#learningMs === 0) return;
    const until = new Date(seen.time + this.#learningMs).toISOString();
    const text = `A new workload made its first request: ${seen.operation}${seen.key && ` with the key ${seen.key}`}. Its behaviour until ${until} becomes its baseline.`;
    workload.pattern = this.#raise('first-use', '', seen, text).pattern;
  }

  #networkOf(peer: string): string {
    let network = this.#networks.get(peer);
    if (network === undefined) {
      if (this.#networks.size >= MAX_CACHED_PEERS) this.#networks.clear();
      network = networkOf(peer);
      this.#networks.set(peer, network);
    }
    return network;
  }

  #checkValue(
    workload: Workload,
    signal: Novelty,
    value: string,
    seen: Observation,
    isLearning: boolean,
  ): void {
    if (value === '') return;
    const known = workload.known[signal];
    if (known === null || known.includes(value)) return;
    const { noun } = NOVELTIES[signal];
    if (!isLearning) {
      if (this.#merge(signal, value, seen)) return;
      const others = `${known.length} other ${noun}${known.length === 1 ? '' : 's'}`;
      const text = `Used the ${noun} ${value} for the first time. In ${ageOf(workload, seen)} it has used ${others}.`;
      this.#raise(signal, value, seen, text);
      return;
    }
    this.#options.onLearned?.(workload.id);
    if (known.length < capacityOf(workload, signal) && this.#values < MAX_VALUES) {
      // Unlike `push`, `concat` reserves no spare capacity.
      workload.known[signal] = known.concat(value);
      this.#values++;
    } else {
      workload.known[signal] = null;
      this.#values -= known.length;
      this.#losses.saturatedSignals++;
    }
  }

  /** The pin must itself be new to the workload: an old pin on one register does not explain a change in another. */
  #acknowledgeIfPinned(finding: Finding, { rule, isDenied }: Observation): void {
    if (isDenied || !rule) return;
    const known = this.#workloads.get(finding.workload)?.known['new-measurement'] ?? [];
    const earlier = new Set(known.flatMap((measurement) => measurement.split(' ')));
    const pins = this.#options.pinsOf?.(rule) ?? [];
    const pin = finding.value.split(' ').find((claim) => !earlier.has(claim) && pins.includes(claim));
    if (pin !== undefined && this.acknowledge(finding.id))
      finding.expected = `the rule ${rule} or lastmile.yaml pins ${pin}`;
  }

  #checkCount(workload: Workload, meter: Meter, seen: Observation, isLearning: boolean): void {
    const { day } = workload;
    const window = record(workload, meter, seen);
    if (workload.day !== day) this.#options.onLearned?.(workload.id);
    const { count } = window;
    const slot = slotOf(meter, seen.time);
    if (count <= workload.peaks[slot]!) return;
    const peak = peakAt(workload, slot);
    const isNewHour = meter === HOURLY_USES && peak === 0;
    if (isLearning || (isNewHour && !hasRegularHours(workload))) {
      raisePeak(workload, slot, count);
      this.#options.onLearned?.(workload.id);
      return;
    }
    const threshold = meter.factor * peak + meter.margin;
    if (!isNewHour && count <= threshold) return;
    const signal = isNewHour ? 'unusual-hour' : meter.signal;
    // Otherwise another party's denials could bring the workload's own over the threshold.
    const cause =
      count - (window.unverified ?? 0) > threshold || isNewHour ? seen : { ...seen, isUnverified: true };
    const finding = this.#merge(signal, '', cause) ?? this.#raise(signal, '', cause, '', window);
    // Otherwise daily matches would raise the peak until they are normal.
    if (finding.pattern !== undefined) workload.today[slot] = workload.peaks[slot]!;
    if (count <= (finding.peaks[slot] ?? 0)) return;
    finding.peaks[slot] = count;
    if (!finding.alert && isLarge(workload, meter, count, seen.time))
      this.#findings.escalate(finding, 'a large volume');
    // The console links the count to this window.
    const start = new Date(window.number * meter.windowMs).toISOString().slice(11, 16);
    const period = `the ${meter.windowMs === HOUR_MS ? 'hour' : `${meter.windowMs / 60_000} minutes`} from ${start} UTC`;
    finding.text = isNewHour
      ? `Made ${count} key use${count === 1 ? '' : 's'} in ${period}. In ${ageOf(workload, seen)} it made none within an hour of that time of day.`
      : `Had ${count} ${meter.noun} in ${period}. Its usual peak${meter === HOURLY_USES ? ' at that time of day' : ''} is ${peak}, and the threshold is ${threshold}.`;
  }

  #merge(signal: Signal, value: string, seen: Observation): Finding | undefined {
    const finding = this.#findings.match(signal, value, seen);
    if (
      finding?.pattern !== undefined &&
      finding.leaves.at(-1) !== seen.leaf &&
      !this.#options.patterns?.stillCovers(finding, seen.count, seen.time)
    ) {
      this.#findings.acknowledge(finding.id);
      if (this.#options.patterns?.isActive(finding.pattern, seen.time))
        this.#overBound = `${signal}-${seen.leaf}`;
      return undefined;
    }
    if (finding !== undefined) this.#findings.repeat(finding, seen);
    return finding;
  }

  /** @param first the first entry that the finding covers, with the count of requests since then */
  #raise(
    signal: Signal,
    value: string,
    seen: Observation,
    text: string,
    first: Pick<Observation, 'leaf' | 'time' | 'count'> = seen,
  ): Finding {
    const finding: Finding = {
      id: `${signal}-${seen.leaf}`,
      signal,
      workload: seen.workload,
      key: seen.key,
      value,
      text,
      count: first.count,
      firstAt: first.time,
      lastAt: seen.time,
      verifiedAt: seen.isUnverified ? undefined : seen.time,
      leaves: [...new Set([first.leaf, seen.leaf])],
      peaks: {},
      isAcknowledged: false,
    };
    this.#findings.raise(finding);
    if (signal === 'new-measurement') this.#acknowledgeIfPinned(finding, seen);
    if (finding.expected === undefined) this.#classify(finding);
    return finding;
  }

  #classify(finding: Finding): void {
    const { patterns, isOff } = this.#options;
    if (finding.id === this.#overBound) this.#findings.escalate(finding, 'more than the expected volume');
    const pattern = finding.alert ? undefined : patterns?.cover(finding);
    if (pattern !== undefined) {
      finding.pattern = pattern.id;
      finding.expected = matchText(pattern);
      return;
    }
    const others = coinciding(finding, this.#findings.openOf(finding.workload)).filter(
      ({ signal }) => !isOff?.(signal),
    );
    if (others.length === 0 || isOff?.(finding.signal)) return;
    for (const one of [...others, finding]) this.#findings.escalate(one, 'several signals on one workload');
  }
}

function ageOf({ since }: Workload, { time }: Observation): string {
  const ms = time - (since ?? time);
  if (ms >= 2 * DAY_MS) return `${Math.floor(ms / DAY_MS)} days`;
  return ms >= 2 * HOUR_MS ? `${Math.floor(ms / HOUR_MS)} hours` : `${Math.floor(ms / 1000)} seconds`;
}
