/** Collects the alarms about the broker's host, its files and its audit log. */

import { type Alarm, alarm } from '../../common/alarms/alarm.ts';
import { readOnlyPathWarnings } from '../reload/read-only-paths.ts';
import { diskWarnings } from '../status/disks.ts';
import { metricsFileWarnings, notIsolatedWarning } from '../status/shared-user.ts';
import type { BrokerComponents } from './parts.ts';

export function hostAlarms(parts: BrokerComponents): (Alarm | string)[] {
  const { config, tls, users } = parts;
  const { audit } = parts.signedLog;
  const found: (Alarm | string)[] = [];
  if (audit.failure !== undefined) {
    found.push(
      alarm('log-unwritable', {
        summary: `audit log: ${audit.failure.message}: key use is stopped`,
        remedy: [{ page: 'docs/runbooks/disk-full.md' }],
      }),
    );
  }
  const { blockedReason } = audit.retention;
  if (blockedReason !== undefined) found.push(`audit log: old entries are not archived: ${blockedReason}`);
  found.push(...tls.warnings(), ...(parts.control?.warnings() ?? []));
  found.push(...parts.configuration.warnings(), ...parts.issuers.warnings());
  if (config.profile === 'development') found.push('development instance: its CA and PINs are files');
  if (!users.isIsolated(parts.tokens.users)) found.push(notIsolatedWarning(config));
  found.push(...metricsFileWarnings(parts.configuration.current));

  return found;
}

export function witnessAlarms(parts: BrokerComponents): (Alarm | string)[] {
  const found: (Alarm | string)[] = [];
  found.push(...parts.witnesses.warnings());
  return found;
}

export async function diskAlarms(parts: BrokerComponents): Promise<(Alarm | string)[]> {
  const found: (Alarm | string)[] = [];
  found.push(...(await diskWarnings({ log: parts.config.audit.directory, state: parts.config.state })));
  return found;
}

export async function fileAlarms(parts: BrokerComponents): Promise<(Alarm | string)[]> {
  const found: (Alarm | string)[] = [];
  found.push(...(await parts.files.warnings()), ...(await readOnlyPathWarnings(parts.configuration.current)));
  return found;
}
