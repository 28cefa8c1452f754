/** Defines the `anomaly_detection` section of lastmile.yaml, whose descriptions become the configuration reference. */

import { z } from 'zod';
import * as rules from '../../common/config/security-rules.ts';
import { group, LIVE, setting } from '../../common/config/setting.ts';
import { duration } from '../../common/config/values.ts';
import type { Signal } from '../anomaly/signals.ts';

const action = (description: string) =>
  setting(z.enum(['notify', 'freeze', 'off']).default('notify'), {
    description,
    reload: LIVE,
    security: rules.strongestFirst('freeze', 'notify', 'off'),
  });

export const anomalyDetectionSchema = group({
  enabled: setting(z.boolean().default(true), {
    description: 'Whether this broker looks for anomalies.',
    reload: LIVE,
    security: rules.OFF_WEAKENS,
  }),
  learning_period: setting(duration({ min: '0s', max: '90d' }).prefault('7d'), {
    description:
      'How long the broker, and then each new workload, is observed first. Canary keys need no learning.',
    reload: LIVE,
    security: rules.HIGHER_WEAKENS,
  }),
  acknowledge_pinned: setting(z.boolean().default(false), {
    description: 'Records a new measurement that an operator has pinned, without notifying or freezing.',
    reload: LIVE,
    security: rules.ON_WEAKENS,
  }),
  signals: group({
    'first-use': action('A workload uses a key for the first time, or a new workload appears.'),
    'new-issuer': action('A workload presents evidence from a new issuer.'),
    'new-network': action('A workload connects from a new network.'),
    'new-measurement': action('A workload presents new hardware measurements.'),
    'denial-burst': action('A workload is denied far more often than usual.'),
    'unusual-rate': action('A workload uses keys far more often than usual.'),
    'unusual-hour': action('A workload uses keys at an hour when it is otherwise idle.'),
    'decryption-spike': action('A workload decrypts far more than usual.'),
    canary: action('A workload requests a key that the policy marks with `canary: true`.'),
  } satisfies Record<Signal, unknown>)
    .prefault({})
    .describe('The action for each signal. `freeze` notifies and also freezes the requesting workload.'),
})
  .prefault({})
  .describe('Detects unusual key use in the audit log, off the request path.');

export type AnomalyDetectionConfig = z.output<typeof anomalyDetectionSchema>;
