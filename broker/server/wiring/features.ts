/** Lists the features, and derives their loading, opening, closing, alarms and metrics from that list. */

import type { Alarm } from '../../common/alarms/alarm.ts';
import type { MetricSources } from '../../common/telemetry/metric-table.ts';
import type { LastmileConfig } from '../config/config.ts';
import { ANOMALIES } from './anomalies.ts';
import { CERTIFICATES } from './certificates.ts';
import { EGRESS } from './egress.ts';
import type { Feature } from './feature.ts';
import { loadCoreOptions } from './optional-features.ts';
import type { BrokerComponents } from './parts.ts';
import { PIN_AGE } from './pin-age.ts';
import { PUBLICATION } from './publication.ts';
import { RECONCILIATION } from './reconciliation.ts';
import { RENEWAL } from './renewal.ts';
import { TELEMETRY } from './telemetry.ts';

/** By the stage of startup, in the order of opening. They close in reverse, before the audit log and the state. */
const FEATURES = {
  /** Approvals and witnesses send through these. */
  beforeApprovals: [EGRESS],
  /** These must see every key use, from the first to the last. */
  beforeKeyUse: [RECONCILIATION, RENEWAL],
  /** These open before the first request, and may use keys themselves. */
  afterKeyUse: [CERTIFICATES, PUBLICATION, ANOMALIES, PIN_AGE, TELEMETRY],
} as const;

type Stage = keyof typeof FEATURES;
type Listed<At extends Stage> = (typeof FEATURES)[At][number];
/** Turns `A | B` into `A & B`. */
type AllOf<Union> = (Union extends unknown ? (one: Union) => void : never) extends (all: infer All) => void
  ? All
  : never;
export type PartsOf<At extends Stage> = AllOf<Awaited<ReturnType<Listed<At>['open']>>>;
/** A feature also gets the parts of the features before it in its stage. */
type NeedsOf<List> = List extends readonly [Feature<infer Needs, infer Parts>, ...infer Later]
  ? Needs & Omit<NeedsOf<Later>, keyof Parts>
  : unknown;

const ALL: readonly Feature<unknown, unknown>[] = Object.values(FEATURES).flat();

/** Loads all the optional code that `config` turns on. @throws OptionalCodeError */
export async function loadConfiguredCode(config: LastmileConfig): Promise<void> {
  await Promise.all([loadCoreOptions(config), ...ALL.map((feature) => feature.load?.(config))]);
}

/** Opens the features of one stage, and returns their parts. `opened` closes them. */
export async function openFeatures<At extends Stage>(
  stage: At,
  opened: AsyncDisposableStack,
  needs: NeedsOf<(typeof FEATURES)[At]> & { readonly config: LastmileConfig },
): Promise<PartsOf<At>> {
  const features: readonly Feature<unknown, unknown>[] = FEATURES[stage];
  const all = {};
  for (const feature of features) {
    await feature.load?.(needs.config);
    const parts = await feature.open({ ...needs, ...all });
    opened.defer(() => feature.close(parts));
    Object.assign(all, parts);
  }
  return all as PartsOf<At>;
}

export async function featuresRestored(broker: BrokerComponents): Promise<void> {
  await Promise.all(ALL.map((feature) => feature.restored?.(broker)));
}

export function featureAlarms(broker: BrokerComponents): Alarm[] {
  return ALL.flatMap((feature) => feature.alarms(broker));
}

/** Several features may supply `problems`. Each other source must come from one feature. */
export function featureMetrics(broker: BrokerComponents): AllOf<ReturnType<Listed<Stage>['metrics']>> {
  const sources: Partial<MetricSources>[] = ALL.map((feature) => feature.metrics(broker));
  function problems(): Record<string, number> {
    const sums: Record<string, number> = {};
    const counts = sources.flatMap((source) => Object.entries(source.problems?.() ?? {}));
    for (const [part, count] of counts) sums[part] = (sums[part] ?? 0) + count;
    return sums;
  }
  return Object.assign({}, ...sources, { problems });
}
