/** The calendar counters, pool claims, sealed fields, cut-off and members that the fixtures hold. */

import { cp } from 'node:fs/promises';
import { join } from 'node:path';
import { findSoftHsm2 } from '../../../broker/server/dev/module-path.ts';
import type { At } from '../../fakes/instance/instance-clients.ts';
import { editYaml } from '../../fakes/instance-config.ts';
import { VendorModule } from '../../fakes/vendor-module.ts';
import { LEDGER } from './retries.ts';

/** The workload with a cut-off. It has never connected, so none of its keys is frozen. */
export const REDEPLOYED = 'spiffe://example.org/ns/redeployed/sa/api';

/** The release used one of the two signatures of each. `calendar/month` has a named limit. */
export const CALENDAR_KEYS = ['calendar/day', 'calendar/week', 'calendar/month'];

export const NAMED_LIMITS = 'limits:\n  monthly: { max: 2, per: month, zone: Europe/Berlin, by: key }\n';

export const POOL_RULES = `
  - id: daily
    workloads: ["${LEDGER}"]
    keys: [calendar/day]
    operations: [sign]
    limits: [{ max: 2, per: day, zone: Europe/Berlin, by: workload }]
  - id: weekly
    workloads: ["${LEDGER}"]
    keys: [calendar/week]
    operations: [sign]
    limits: [{ max: 2, per: week, zone: Europe/Berlin, by: key }]
  - id: named-limit
    workloads: ["${LEDGER}"]
    keys: [calendar/month]
    operations: [sign]
    limits: [monthly]
  - id: zones
    workloads: ["${LEDGER}"]
    keys: [zones/*]
    operations: [claim-key, sign]
  - id: fields
    workloads: ["${LEDGER}"]
    keys: [fields/*, former/*]
    operations: [generate-data-key, encrypt, decrypt]
  - id: redeployed
    workloads: ["${REDEPLOYED}"]
    keys: [payments/webhook]
    operations: [mac]`;

export const POOL = { pool: 'zones', algorithm: 'ES256' };
export const CLAIM = { id: Uint8Array.of(0xab, 0), label: new TextEncoder().encode('example.org') };

export const FIELD_KEYS = [
  { key: 'fields/uncached', isCached: false },
  { key: 'fields/cached', isCached: true },
];
export const DATA_KEY_CACHE = { maxAgeMs: 60_000, maxUses: 100 };

/** The input of `seal`, with its result in base64. Each key has two, which share a data key if it was cached. */
export interface SealedField {
  readonly key: string;
  readonly associatedData: string;
  readonly encryptionContext: Record<string, string>;
  readonly plaintext: string;
  readonly ciphertext: string;
}

/** Gives the tokens RSA-OAEP with SHA-256, which SoftHSM2 lacks, through a module that lasts as long as `cleanup`. */
export async function addRsaOaep(at: At, cleanup: AsyncDisposableStack): Promise<void> {
  const device = new VendorModule(findSoftHsm2(), { oaepSha256: true });
  cleanup.defer(() => device.remove());
  await editYaml(at, (yaml) => {
    for (const i of [0, 1]) {
      yaml.setIn(['tokens', i, 'module'], device.module);
      yaml.setIn(['tokens', i, 'profile'], 'generic');
      for (const [name, value] of Object.entries(device.environment))
        yaml.setIn(['tokens', i, 'environment', name], value);
    }
  });
}

/**
 * `lost` and `retired` ran, and were removed. The log of `retired` is recorded as final, with one ciphertext of
 * former/data. The log of `lost` is recorded as lost, and its gap is accepted. `joiner` was added, and has never run.
 */
export type MemberName = 'lost' | 'retired' | 'joiner';

export const originOf = (name: MemberName): string => `example.org/lastmile/${name}`;

/** Creates the directory `name` beside the founder's, with the founder's tokens and without a state or cluster key. */
export async function copyFounder(founder: At, name: MemberName): Promise<At> {
  const member = { directory: join(founder.directory, '..', name) };
  await cp(founder.directory, member.directory, {
    recursive: true,
    // A renewed profile's links must lead to the copy's own files.
    verbatimSymlinks: true,
    filter: (path) => !/\/instance\/(state|audit|tokens|secrets\/cluster\.key)$/.test(path),
  });
  await editYaml(member, (yaml) => {
    yaml.setIn(['audit', 'origin'], originOf(name));
    for (const [i, token] of ['a', 'b'].entries())
      yaml.setIn(['tokens', i, 'directory'], `../instance/tokens/${token}`);
  });
  return member;
}
