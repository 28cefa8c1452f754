/** Defines how a feature plugs into the broker. features.ts lists the features. */

import type { Alarm } from '../../common/alarms/alarm.ts';
import type { MetricSources } from '../../common/telemetry/metric-table.ts';
import type { LastmileConfig } from '../config/config.ts';
import type { BrokerComponents } from './parts.ts';

/**
 * Every broker opens every feature, because a reload can turn one on, and because what a feature has recorded must stay
 * in effect while it is off. A feature's file therefore imports only that part, and `load` brings the rest.
 *
 * `Needs` are the components that must be open before it, and `Parts` those that it adds to `BrokerComponents`.
 */
export interface Feature<Needs, Parts, Metric extends keyof MetricSources = never> {
  /**
   * Loads the code that `config` turns on, and changes nothing else. It runs before `open`, before an upgrade holds
   * requests, and before each reload is applied. @throws OptionalCodeError, which fails that start, upgrade or reload
   */
  load?(config: LastmileConfig): Promise<void>;
  /** An upgrade holds requests meanwhile, so this must not wait for a token or a peer. */
  open(needs: Needs): Parts | Promise<Parts>;
  /** Resolves once `alarms` includes what the feature recorded before this start. `status` waits for it. */
  restored?(broker: BrokerComponents): Promise<unknown>;
  /** Answers from memory. */
  alarms(broker: BrokerComponents): readonly Alarm[];
  /** The series exist while the feature is off too. */
  metrics(broker: BrokerComponents): Pick<MetricSources, Metric>;
  /** Runs while its needs are still open, also after a failed start. It must write nothing once this has resolved. */
  close(parts: Parts): void | Promise<void>;
}

/** Starts the summary of each alarm with the name of its feature. */
export function prefixed(name: string, alarms: readonly Alarm[]): Alarm[] {
  return alarms.map((one) => ({ ...one, summary: `${name}: ${one.summary}` }));
}
