/** Defines and validates `renewal` in lastmile.yaml. */

import { z } from 'zod';
import { RENEWAL_CA_KEY } from '../../../policy/names/key-name.ts';
import { spiffeIdOrUndefined } from '../../../policy/rule/scope.ts';
import type { Findings } from '../../common/config/file-checks.ts';
import * as rules from '../../common/config/security-rules.ts';
import { group, LIVE, setting } from '../../common/config/setting.ts';
import { duration } from '../../common/config/values.ts';
import type { RenewalSettings } from '../../keyuse/renewal/lines.ts';
import type { ConfigDocument } from './schema.ts';

const rootKey = z.string().regex(/^[0-9a-f]{64}$/, 'must be the hex SHA-256 of a root’s public key');

export const renewalSchema = group({
  workloads: setting(z.array(z.string().max(255)).max(4096).default([]), {
    description:
      'The SPIFFE IDs that may [renew their own certificates](../concepts/renewal.md). Removing one refuses its renewed certificates at once.',
    reload: { kind: 'governed', as: 'renewal' },
    security: rules.MORE_WEAKENS,
  }),
  lifetime: setting(duration({ min: '1m', max: '30d' }).prefault('7d'), {
    description: 'How long a renewed certificate is valid, and thus how long its host can be off.',
    reload: LIVE,
    security: rules.HIGHER_WEAKENS,
  }),
  grace: setting(duration({ min: '2s', max: '7d' }).prefault('6h'), {
    description: 'How long a superseded certificate can be used before that raises an alert.',
    reload: LIVE,
    security: rules.HIGHER_WEAKENS,
  }),
  move_from: setting(rootKey.optional(), {
    description:
      'The hex SHA-256 of a bootstrap root’s public key. While both roots are trusted, a renewal moves its line from this root to `move_to`. `ca replace --move-renewals` sets both.',
    reload: LIVE,
    security: rules.ADDING_WEAKENS,
  }),
  move_to: setting(rootKey.optional(), {
    description: 'The root that takes over the lines of `move_from`.',
    reload: LIVE,
    security: rules.ADDING_WEAKENS,
  }),
})
  .prefault({})
  .describe('Lets workloads renew their own bootstrap certificates.');

export function toRenewal({ renewal }: ConfigDocument): RenewalSettings {
  return {
    workloads: renewal.workloads,
    lifetimeMs: renewal.lifetime,
    graceMs: renewal.grace,
    moveFrom: renewal.move_from,
    moveTo: renewal.move_to,
  };
}

export function checkRenewal(document: ConfigDocument, findings: Findings): void {
  const { renewal, audit } = document;
  for (const [i, id] of renewal.workloads.entries()) {
    const problem = workloadProblem(document, id);
    if (problem !== undefined) findings.add(['renewal', 'workloads', i], problem);
  }
  if (renewal.grace >= renewal.lifetime) {
    findings.add(
      ['renewal', 'grace'],
      'must be shorter than `renewal.lifetime`, or a copy expires unnoticed',
    );
  }
  if ((renewal.move_from === undefined) !== (renewal.move_to === undefined)) {
    findings.add(['renewal'], 'needs both `move_from` and `move_to`, or neither');
  }
  if (audit.key === RENEWAL_CA_KEY && renewal.workloads.length > 0) {
    findings.add(
      ['renewal', 'workloads'],
      `must be empty, because the renewal CA needs the key ${RENEWAL_CA_KEY}, which signs the audit log here (\`audit.key\`)`,
    );
  }
}

function workloadProblem(document: ConfigDocument, id: string): string | undefined {
  const { trust_domain: own, administrators, people_ca: people } = document;
  const parsed = spiffeIdOrUndefined(id);
  if (parsed?.id !== id || parsed.segments.length === 0) return 'must be one workload’s SPIFFE ID';
  if (parsed.trustDomain !== own) return `must be in the trust domain ${own}`;
  if (administrators.includes(id)) return 'is an administrator, whose certificate only its CA can renew';
  if (people && id.startsWith(`${people.prefix}/`)) {
    return 'is under `people_ca.prefix`, so it is no workload';
  }
  return undefined;
}
