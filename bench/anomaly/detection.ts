/** Measures the anomaly detector's recall, delay and false alarms on generated months, and its time and memory. */

import { setImmediate } from 'node:timers/promises';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { AnomalyDetector } from '../../broker/incident/anomaly/detector.ts';
import { type Finding, SIGNALS, type Signal } from '../../broker/incident/anomaly/signals.ts';
import { median } from '../statistics.ts';
import type { Row } from '../targets.ts';
import { CANARY, DAY, DAYS, type Incident, MINUTE_MS, Month, START, WORKLOADS } from './month.ts';

/** The thresholds were tuned on seed 1. Do not tune on these. */
const REPORTED_SEEDS = [201, 202, 203];
const LEARNING_DAYS = 7;
const ACKNOWLEDGED_AFTER_MINUTES = 240;
/** The count of an incident's last denials is logged after it ends. */
const GRACE_MINUTES = 2;
const HARD: readonly Signal[] = ['first-use', 'new-issuer', 'new-network', 'new-measurement', 'canary'];
const VOLUME: readonly Signal[] = ['unusual-rate', 'decryption-spike', 'denial-burst'];
/** Reported again with `acknowledge_pinned`. */
const PINNED_MEASURES = /^anomaly_(?:new_measurement_)?(?:found|false_alarms|recorded_only)$/;
const MANY_WORKLOADS = 50_000;

interface Outcome {
  /** Seconds from each incident's first request to its first finding, or Infinity. */
  readonly delays: Map<Incident, number>;
  /** Every finding that no planted incident caused, even if it reports a real change. */
  readonly falseAlarms: Finding[];
  /** The incidents that raised an alert while they lasted. */
  readonly alerted: Set<Incident>;
  /** The number of findings that the detector acknowledged itself. */
  readonly recorded: number;
  readonly entries: number;
  readonly detectorMs: number;
}

function runMonth(seed: number, isPinned: boolean): Outcome {
  const month = new Month(seed);
  const detector = new AnomalyDetector({
    isCanary: (key) => key === CANARY,
    pinsOf: isPinned ? (rule) => month.pinsOf(rule) : undefined,
  });
  const delays = new Map(month.incidents.map((incident) => [incident, Number.POSITIVE_INFINITY]));
  const falseAlarms: Finding[] = [];
  const alerted = new Set<Incident>();
  const causes = new Map<Finding, Incident | undefined>();
  const due = new Map<number, { id: string; isExpected: boolean }[]>();
  let [entries, recorded, detectorMs] = [0, 0, 0];
  for (let minute = 0; minute < DAYS * DAY; minute++) {
    const batch = month.entries(minute);
    const began = performance.now();
    for (const entry of batch) detector.observe(entry);
    const { raised, repeated } = detector.takeChanges();
    detectorMs += performance.now() - began;
    entries += batch.length;
    // A finding that is only recorded alerts no one, so it is neither a detection nor a false alarm.
    const open = raised.filter(({ expected }) => expected === undefined);
    recorded += raised.length - open.length;
    const verdicts = open.map((finding) => {
      const incident = month.incidents.find(
        ({ workload, from, until }) =>
          workload === finding.workload && from <= minute && minute < until + GRACE_MINUTES,
      );
      const { time } = batch.find(({ leaf }) => finding.id === `${finding.signal}-${leaf}`)!;
      causes.set(finding, incident);
      if (incident === undefined) falseAlarms.push(finding);
      else delays.set(incident, Math.min(delays.get(incident)!, (time - incident.startedAt!) / 1000));
      return { id: finding.id, isExpected: incident === undefined };
    });
    for (const finding of [...raised, ...repeated]) {
      const incident = causes.get(finding);
      if (finding.alert && incident && minute < incident.until + GRACE_MINUTES) alerted.add(incident);
    }
    if (verdicts.length > 0) due.set(minute + ACKNOWLEDGED_AFTER_MINUTES, verdicts);
    for (const { id, isExpected } of due.get(minute) ?? []) detector.acknowledge(id, isExpected);
  }
  return { delays, falseAlarms, alerted, recorded, entries, detectorMs };
}

export async function anomalyRows(interrupted: AbortSignal): Promise<readonly Row[]> {
  const outcomes: Outcome[] = [];
  const pinned: Outcome[] = [];
  for (const seed of REPORTED_SEEDS) {
    outcomes.push(runMonth(seed, false));
    pinned.push(runMonth(seed, true));
    await setImmediate();
    interrupted.throwIfAborted();
  }
  const pinnedRows = qualityRows(pinned)
    .filter(({ measure }) => PINNED_MEASURES.test(measure))
    .map((row) => ({ ...row, measure: `${row.measure}_pinned` }));
  return [...qualityRows(outcomes), ...pinnedRows, ...memoryRows()];
}

function qualityRows(outcomes: readonly Outcome[]): Row[] {
  const hundredWorkloadDays = (outcomes.length * (DAYS - LEARNING_DAYS) * WORKLOADS) / 100;
  const rows = (name: string, signals: readonly Signal[]): Row[] => {
    const delays = outcomes.flatMap(({ delays }) =>
      [...delays].filter(([{ signal }]) => signals.includes(signal)).map(([, delay]) => delay),
    );
    const found = delays.filter(Number.isFinite);
    const alarms = outcomes.flatMap(({ falseAlarms }) =>
      falseAlarms.filter(({ signal }) => signals.includes(signal)),
    );
    const alerted = outcomes.flatMap((one) =>
      [...one.alerted].filter(({ signal }) => signals.includes(signal)),
    );
    return [
      { measure: `${name}_found`, value: found.length / delays.length, unit: 'ratio' },
      { measure: `${name}_delay_s_p50`, value: median(found), unit: 's' },
      { measure: `${name}_delay_s_max`, value: Math.max(...found), unit: 's' },
      { measure: `${name}_false_alarms`, value: alarms.length / hundredWorkloadDays, unit: '1/day' },
      { measure: `${name}_alerted`, value: alerted.length / delays.length, unit: 'ratio' },
      {
        measure: `${name}_false_alerts`,
        value: alarms.filter(({ alert }) => alert).length / hundredWorkloadDays,
        unit: '1/day',
      },
    ];
  };
  const perEntry = outcomes.map(({ detectorMs, entries }) => (1000 * detectorMs) / entries);
  return [
    ...rows('anomaly', SIGNALS),
    ...rows('anomaly_hard', HARD),
    ...rows('anomaly_volume', VOLUME),
    ...SIGNALS.flatMap((signal) => rows(`anomaly_${signal.replaceAll('-', '_')}`, [signal])),
    {
      measure: 'anomaly_entries_per_month',
      value: median(outcomes.map(({ entries }) => entries)),
      unit: '1',
    },
    {
      measure: 'anomaly_recorded_only',
      value: outcomes.reduce((sum, { recorded }) => sum + recorded, 0) / hundredWorkloadDays,
      unit: '1/day',
    },
    { measure: 'anomaly_observe_us', value: median(perEntry), unit: 'us' },
  ];
}

/** Each workload has three keys, an issuer and a network. As many IDs again must then add nothing. */
function memoryRows(): Row[] {
  setFlagsFromString('--expose-gc');
  const collect = runInNewContext('gc') as () => void;
  const heapMib = () => {
    collect();
    return process.memoryUsage().heapUsed / 2 ** 20;
  };
  const before = heapMib();
  const detector = new AnomalyDetector();
  const [full, flooded] = [0, MANY_WORKLOADS].map((first) => {
    for (let leaf = 3 * first; leaf < 3 * (first + MANY_WORKLOADS); leaf++) {
      const index = Math.floor(leaf / 3);
      detector.observe({
        leaf,
        time: START + (leaf % MINUTE_MS),
        workload: `spiffe://example.org/ns/team/sa/workload${index}`,
        key: `team/key${leaf}`,
        operation: 'decrypt',
        isDenied: false,
        count: 1,
        issuer: 'example.org',
        peer: `10.8.${(index >> 8) & 255}.${index & 255}`,
        measurement: '',
      });
    }
    return heapMib() - before;
  });
  const stateMib = JSON.stringify(detector.exportState()).length / 2 ** 20;
  return [
    { measure: 'anomaly_heap_mib_50k', value: full!, unit: 'MiB' },
    { measure: 'anomaly_heap_100k_vs_50k', value: flooded! / full!, unit: 'ratio' },
    { measure: 'anomaly_state_mib_50k', value: stateMib, unit: 'MiB' },
  ];
}
