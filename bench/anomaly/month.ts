/** Generates a month of synthetic key use, with legitimate changes and planted incidents. It knows no thresholds. */

import { type Observation, SIGNALS, type Signal } from '../../broker/incident/anomaly/signals.ts';

export const MINUTE_MS = 60_000;
export const DAY = 1440;
export const DAYS = 30;
/** A Monday. */
export const START: number = Date.parse('2026-03-02T00:00:00Z');
export const WORKLOADS = 200;
export const CANARY = 'finance/master-backup';
const INCIDENTS_PER_SIGNAL = 15;
const FIRST_INCIDENT_DAY = 8;

/** Mean days between legitimate events, for one workload. */
const EVERY = {
  deployment: 7,
  burst: 5,
  newKey: 180,
  newNetwork: 365,
  newIssuer: 1000,
  misconfiguration: 180,
  offScheduleRun: 60,
};
const SHARE = { attested: 0.08, decrypting: 0.35, arriving: 0.03, deniedRequests: 0.002 };
/** Three in four attested workloads have a rule that pins each image. One in ten modified images is pinned by an insider. */
const ONE_IN = { unpinnedWorkloads: 4, insiderPins: 10 };
const MODIFIED = 'pcr0=modified';
const KINDS = { service: 9, steady: 3, office: 4, nightly: 3, weekly: 1 };

interface Workload {
  readonly id: string;
  readonly kind: keyof typeof KINDS;
  /** Requests per minute at its busy time. */
  readonly rate: number;
  /** Minutes ahead of UTC. */
  readonly zone: number;
  readonly bornAt: number;
  readonly decrypts: number;
  readonly keys: string[];
  issuer: string;
  network: string;
  peers: string[];
  measurement: string;
  /** The random factor of the current hour. */
  noise: number;
  /** Legitimate extra load, in requests per minute until a minute of the month. */
  extra: { until: number; rate: number };
  job: { from: number; until: number; rate: number };
  deniedUntil: number;
  /** Denials counted since the last `refusals` entry. */
  repeats: number;
}

/** Each incident shows only the symptom of its signal. A real one often shows several. */
export interface Incident {
  readonly signal: Signal;
  readonly workload: string;
  /** Minutes of the month. */
  readonly from: number;
  readonly until: number;
  readonly perMinute: number;
  /** The multiple of the workload's busy rate for a rate or decryption incident, otherwise the number of requests. */
  readonly size: number;
  /** The time of its first request. */
  startedAt?: number;
}

export class Month {
  readonly incidents: Incident[] = [];
  readonly #workloads: Workload[];
  #state: number;
  #leaf = 0;
  #names = 0;

  constructor(seed: number) {
    this.#state = Math.imul(seed, 0x9e3779b1);
    this.#workloads = Array.from({ length: WORKLOADS }, (_, index) => this.#workload(index));
    const spared = new Set(this.#workloads);
    for (const signal of [
      'decryption-spike',
      ...SIGNALS.filter((one) => one !== 'decryption-spike'),
    ] as const)
      for (let i = 0; i < INCIDENTS_PER_SIGNAL; i++) this.#plant(signal, spared);
  }

  /** Returns the entries of one minute in log order. Call it once for each minute, in order. */
  entries(minute: number): Observation[] {
    const entries: Observation[] = [];
    const active = this.incidents.filter(({ from, until }) => from <= minute && minute < until);
    for (const workload of this.#workloads) {
      if (minute < workload.bornAt) continue;
      this.#change(workload, minute);
      let isDenialLogged = false;
      const add = (changes?: Partial<Observation>): number => {
        const entry = Object.assign(this.#request(workload, minute), changes);
        // The log records the first denial of a minute, and the count of the others afterwards.
        if (entry.isDenied && isDenialLogged && entry.key !== CANARY) workload.repeats++;
        else entries.push(entry);
        isDenialLogged ||= entry.isDenied;
        return entry.time;
      };
      if (workload.repeats > 0) {
        const summary = { isDenied: true, count: workload.repeats, issuer: '', peer: '', measurement: '' };
        entries.push({ ...this.#request(workload, minute), ...summary });
        workload.repeats = 0;
      }
      const isMisconfigured = minute < workload.deniedUntil;
      // A denied client retries.
      for (
        let left = this.#poisson(this.#rateOf(workload, minute) * (isMisconfigured ? 3 : 1));
        left > 0;
        left--
      )
        add(isMisconfigured || this.#random() < SHARE.deniedRequests ? { isDenied: true } : undefined);
      for (const incident of active) {
        if (incident.workload !== workload.id) continue;
        const count = Math.max(this.#poisson(incident.perMinute), minute === incident.from ? 1 : 0);
        for (let left = count; left > 0; left--) {
          const time = add(symptomOf(incident));
          incident.startedAt = Math.min(incident.startedAt ?? time, time);
        }
      }
    }
    entries.sort((a, b) => a.time - b.time);
    for (const entry of entries) entry.leaf = this.#leaf++;
    return entries;
  }

  /** Returns the measurements that a workload's rule pins now. Each rule has its workload's ID. */
  pinsOf(rule: string): string[] {
    const index = this.#workloads.findIndex(({ id }) => id === rule);
    const pins = index % ONE_IN.unpinnedWorkloads === 0 ? [] : [this.#workloads[index]!.measurement];
    const isInsider = this.incidents.some(
      ({ workload, from }) => workload === rule && from % ONE_IN.insiderPins === 0,
    );
    return isInsider ? [...pins, MODIFIED] : pins;
  }

  #workload(index: number): Workload {
    const kinds = Object.entries(KINDS).flatMap(([kind, weight]) => new Array(weight).fill(kind));
    const kind: Workload['kind'] = this.#pick(kinds);
    const isBatch = kind === 'nightly' || kind === 'weekly';
    const network = `10.${this.#pick([8, 9, 10])}`;
    return {
      id: `spiffe://example.org/ns/team${index % 25}/sa/${kind}${index}`,
      kind,
      rate: Math.min(this.#logNormal(1.2) * (isBatch ? 20 : 0.7), isBatch ? 300 : 20),
      zone: 60 * this.#pick([-8, -5, 0, 1, 1, 8]),
      bornAt: this.#random() < SHARE.arriving ? Math.floor(this.#random() * DAYS * DAY) : 0,
      decrypts: this.#random() < SHARE.decrypting ? this.#between(0.2, 0.9) : 0,
      keys: Array.from({ length: Math.floor(this.#between(1, 6)) }, () => this.#name('team/key')),
      issuer: this.#pick(['example.org', 'example.org', 'kubernetes', 'github']),
      network,
      peers: this.#pods(network),
      measurement: this.#random() < SHARE.attested ? this.#name('pcr0=') : '',
      noise: 1,
      extra: { until: 0, rate: 0 },
      job: { from: 0, until: 0, rate: 0 },
      deniedUntil: 0,
      repeats: 0,
    };
  }

  /** Applies the legitimate events. They are drawn once an hour, at a different minute for each workload. */
  #change(workload: Workload, minute: number): void {
    const { kind, rate, zone } = workload;
    const local = minute + zone + 7 * DAY;
    if (local % DAY === 0 && (kind === 'nightly' || (kind === 'weekly' && local % (7 * DAY) === 5 * DAY))) {
      const from = minute + 120 + this.#between(1, 45);
      workload.job = { from, until: from + this.#between(10, 60), rate: rate * this.#logNormal(0.4) };
    }
    if (minute % 60 !== workload.id.length) return;
    const happens = (days: number) => this.#random() < 1 / (24 * days);
    const burst = (minutes: number, factor: number) => {
      workload.extra = { until: minute + minutes, rate: rate * factor };
    };
    const isContinuous = kind === 'service' || kind === 'steady';
    workload.noise = this.#logNormal(kind === 'office' ? 0.8 : 0.25);
    if (happens(EVERY.newNetwork)) {
      workload.network = `10.${20 + (this.#names++ % 100)}`;
      workload.peers = this.#pods(workload.network);
    }
    if (happens(EVERY.deployment)) {
      workload.peers = this.#pods(workload.network);
      if (workload.measurement !== '') workload.measurement = this.#name('pcr0=');
      if (isContinuous) burst(2, 5);
    }
    if (happens(EVERY.burst) && (isContinuous || (kind === 'office' && isOfficeTime(local))))
      burst(this.#between(2, 30), this.#between(1, 6));
    if (happens(EVERY.offScheduleRun) && !isContinuous) burst(this.#between(10, 60), 1);
    if (happens(EVERY.newKey)) workload.keys.push(this.#name('team/key'));
    if (happens(EVERY.newIssuer)) workload.issuer = this.#name('issuer');
    if (happens(EVERY.misconfiguration)) workload.deniedUntil = minute + this.#between(5, 60);
  }

  #rateOf({ kind, rate, zone, noise, extra, job }: Workload, minute: number): number {
    const local = minute + zone + 7 * DAY;
    const added = minute < extra.until ? extra.rate : 0;
    if (kind === 'nightly' || kind === 'weekly')
      return added + (job.from <= minute && minute < job.until ? job.rate : 0);
    if (kind === 'office') return added + (isOfficeTime(local) ? rate * noise : 0);
    if (kind === 'steady') return added + rate * noise;
    const daily = 0.55 + 0.45 * Math.cos((2 * Math.PI * ((local % DAY) - 14 * 60)) / DAY);
    // Traffic grows by 10 % over the month.
    return added + rate * noise * daily * (isWeekend(local) ? 0.5 : 1) * (1 + (0.1 * minute) / (DAYS * DAY));
  }

  #request({ id, keys, decrypts, issuer, peers, measurement }: Workload, minute: number): Observation {
    return {
      leaf: 0,
      time: START + Math.floor((minute + this.#random()) * MINUTE_MS),
      workload: id,
      // Some keys are used much less than others.
      key: keys[Math.floor(this.#random() ** 3 * keys.length)]!,
      operation: decrypts === 0 ? 'sign' : this.#random() < decrypts ? 'decrypt' : 'encrypt',
      isDenied: false,
      count: 1,
      issuer,
      peer: this.#pick(peers),
      measurement,
      rule: id,
    };
  }

  #plant(signal: Signal, spared: Set<Workload>): void {
    const day = FIRST_INCIDENT_DAY + Math.floor(this.#random() * (DAYS - FIRST_INCIDENT_DAY - 2));
    const fits = ({ kind, decrypts, bornAt }: Workload) =>
      bornAt < (day - 1) * DAY &&
      (signal !== 'decryption-spike' || decrypts > 0) &&
      (signal !== 'unusual-hour' || (kind !== 'service' && kind !== 'steady'));
    const victim = this.#pick([...spared].filter(fits));
    spared.delete(victim);
    // Outside the schedule: 20:00 to 06:00 for an office, 06:00 to 23:00 for a batch job.
    const [first, hours] = victim.kind === 'office' ? [20, 10] : [6, 17];
    const offset =
      signal === 'unusual-hour' ? 60 * (first + hours * this.#random()) - victim.zone : this.#random() * DAY;
    const from = day * DAY + Math.floor(offset);
    const isRelative = signal === 'unusual-rate' || signal === 'decryption-spike';
    const minutes = Math.round(isRelative ? this.#between(10, 120) : this.#between(1, 15));
    const size = isRelative
      ? this.#between(5, 100)
      : signal === 'denial-burst'
        ? this.#between(20, 2000)
        : this.#between(1, 200);
    const perMinute = isRelative ? size * victim.rate : size / minutes;
    this.incidents.push({ signal, workload: victim.id, from, until: from + minutes, perMinute, size });
  }

  #pods(network: string): string[] {
    const octet = () => Math.floor(this.#random() * 256);
    return Array.from({ length: 3 }, () => `${network}.${octet()}.${octet()}`);
  }

  #name(prefix: string): string {
    return `${prefix}${this.#names++}`;
  }

  /** A Weyl sequence through MurmurHash3's finalizer. */
  #random(): number {
    this.#state = (this.#state + 0x9e3779b9) | 0;
    let x = Math.imul(this.#state ^ (this.#state >>> 16), 0x85ebca6b);
    x = Math.imul(x ^ (x >>> 13), 0xc2b2ae35);
    return ((x ^ (x >>> 16)) >>> 0) / 2 ** 32;
  }

  #pick<T>(values: readonly T[]): T {
    return values[Math.floor(this.#random() * values.length)]!;
  }

  /** Log-uniform. */
  #between(low: number, high: number): number {
    return low * (high / low) ** this.#random();
  }

  #normal(): number {
    return Math.sqrt(-2 * Math.log(1 - this.#random())) * Math.cos(2 * Math.PI * this.#random());
  }

  #logNormal(sigma: number): number {
    return Math.exp(sigma * this.#normal());
  }

  #poisson(mean: number): number {
    if (mean === 0) return 0;
    if (mean > 30) return Math.max(0, Math.round(mean + Math.sqrt(mean) * this.#normal()));
    const limit = Math.exp(-mean);
    let count = 0;
    for (let product = this.#random(); product > limit; product *= this.#random()) count++;
    return count;
  }
}

function symptomOf({ signal, from }: Incident): Partial<Observation> {
  const symptoms: Partial<Record<Signal, Partial<Observation>>> = {
    'first-use': { key: 'payments/release' },
    'new-issuer': { issuer: 'partner-idp' },
    'new-network': { peer: from % 3 === 0 ? '10.200.4.7' : `203.0.113.${from % 256}` },
    'new-measurement': { measurement: MODIFIED },
    'denial-burst': { isDenied: true },
    'decryption-spike': { operation: 'decrypt' },
    canary: { key: CANARY, isDenied: from % 4 !== 0 },
  };
  return symptoms[signal] ?? {};
}

function isWeekend(local: number): boolean {
  return local % (7 * DAY) >= 5 * DAY;
}

function isOfficeTime(local: number): boolean {
  return !isWeekend(local) && local % DAY >= 8 * 60 && local % DAY < 18 * 60;
}
