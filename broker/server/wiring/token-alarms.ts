/** Collects the alarms about tokens and the replicas on them. */

import type { Alarm } from '../../common/alarms/alarm.ts';
import { isSupersedable } from '../../state/tables/rotation-rows.ts';
import { logKeyAlarms } from '../status/log-key.ts';
import { messageLimitAlarms } from '../status/message-limits.ts';
import { replicaAlarms } from '../status/replica-alarms.ts';
import { residencyAlarms } from '../status/residency.ts';
import { sealedPinAlarms } from '../status/sealed-pins.ts';
import { sickTokenAlarms } from '../status/sick-tokens.ts';
import { singleTokenAlarms } from '../status/single-token.ts';
import { notHardwareAlarms } from '../status/token-state.ts';
import { unknownVersionAlarms } from '../status/unknown-versions.ts';
import { storedMarkAlarms, workerAlarms } from './earlier-alarms.ts';
import type { BrokerComponents } from './parts.ts';

export function tokenAlarms(parts: BrokerComponents): Alarm[] {
  const { catalog, keys, pool, policy, clusterPolicy } = parts;
  const tokens = parts.tokens.all;
  const rotating = new Set(
    parts.rotations
      .list()
      .filter((one) => !isSupersedable(one))
      .map(({ key }) => key),
  );
  return [
    ...replicaAlarms({ tokens, catalog, keys, pool, drainedAt: (name) => parts.tokens.drainedAt(name) }),
    ...sickTokenAlarms({ tokens, catalog, pool }),
    ...workerAlarms(parts),
    ...unknownVersionAlarms(
      parts.unknownVersions,
      parts.config.audit.key,
      clusterPolicy !== undefined,
      parts.restoreHolds.undecided(),
    ),
    ...storedMarkAlarms(parts),
    ...residencyAlarms(catalog, keys),
    ...parts.administration.alarms(),
    ...singleTokenAlarms(catalog, keys, (key) => policy.current.keyTerms(key)?.rotation.spread, rotating),
  ];
}

export function pinFileAlarms({ tokens, configuration }: BrokerComponents): Alarm[] {
  // A sealed token has its own alarm.
  const sealed = new Set(tokens.all.filter(({ state }) => state === 'sealed').map(({ name }) => name));
  return configuration.current.tokens.filter(({ name }) => !sealed.has(name)).flatMap(sealedPinAlarms);
}

export function custodyAlarms(parts: BrokerComponents): Alarm[] {
  const { config, catalog, keys, policy } = parts;
  const statusListKey = config.listen.publication === undefined ? undefined : config.audit.key;
  return [
    ...notHardwareAlarms(parts.tokens.all),
    ...logKeyAlarms(config.audit.key, { catalog, keys }, parts.firstLogKey.obstacle),
    ...messageLimitAlarms({ catalog, keys }, statusListKey, policy.current.certificateProfiles),
  ];
}
