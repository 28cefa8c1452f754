/** Collects the alarms about tokens and the replicas on them. */

import type { Custody } from '../../../hsm-adapters/adapter.ts';
import type { Alarm } from '../../common/alarms/alarm.ts';
import { logKeyWarnings } from '../status/log-key.ts';
import { markWarnings } from '../status/mark-warnings.ts';
import { messageLimitWarnings } from '../status/message-limits.ts';
import { sealedPinWarnings } from '../status/sealed-pins.ts';
import { singleTokenWarnings } from '../status/single-token.ts';
import { residencyWarnings, tokenWarnings } from '../status/token-warnings.ts';
import { unknownVersionWarnings } from '../status/unknown-versions.ts';
import type { BrokerComponents } from './parts.ts';

export function tokenAlarms(parts: BrokerComponents): (Alarm | string)[] {
  const { catalog, keys, policy, clusterPolicy } = parts;
  const tokens = parts.tokens.all;
  const found: (Alarm | string)[] = [];
  found.push(...tokenWarnings({ tokens, catalog, keys }), ...parts.tokens.workers.warnings());
  for (const settings of parts.configuration.current.tokens) {
    const isReported = tokens.some(({ name, state }) => name === settings.name && state === 'sealed');
    if (!isReported) found.push(...sealedPinWarnings(settings));
  }
  found.push(...unknownVersionWarnings(parts.unknownVersions, clusterPolicy !== undefined));
  found.push(...markWarnings(tokens, parts.pool.marks));
  found.push(...residencyWarnings(catalog, keys), ...parts.administration.warnings());
  found.push(...singleTokenWarnings(catalog, keys, (key) => policy.current.keyTerms(key)?.rotation.spread));

  return found;
}

export function custodyAlarms(parts: BrokerComponents): (Alarm | string)[] {
  const { config, catalog, keys, policy } = parts;
  const tokens = parts.tokens.all;
  const found: (Alarm | string)[] = [];
  const held = (custody: Custody): string =>
    tokens.flatMap((token) => (token.info?.custody === custody ? [token.name] : [])).join(', ');
  const [software, unknown] = [held('software'), held('unknown')];
  if (software !== '') found.push(`software token: ${software}`);
  if (unknown !== '') found.push(`cannot determine whether the keys are in hardware: ${unknown}`);
  found.push(...logKeyWarnings(config.audit.key, { catalog, keys }, parts.firstLogKey.blockedReason));
  const statusListKey = config.listen.publication === undefined ? undefined : config.audit.key;
  found.push(...messageLimitWarnings({ catalog, keys }, statusListKey, policy.current.certificateProfiles));

  return found;
}
