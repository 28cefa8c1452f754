/** Tells an auditor whether this broker enforces a restriction, from the same state that decides requests. */

import { MAX_RESTRICTIONS, type Restriction } from '../../../audit/query/restrictions.ts';
import { Failure } from '../../../common/errors/failure.ts';
import type { KeyCatalog, KeyVersion } from '../../../keys/key-catalog.ts';
import { isWithdrawn } from '../../../keys/key-state.ts';
import type { Certificates } from '../../../keyuse/certificates/certificates.ts';
import { CUT_OFF } from '../../../state/cut-offs.ts';
import { FREEZE_KINDS, type Freezes } from '../../../state/freezes.ts';
import { truncateForAudit } from '../free-text.ts';
import type { Permission } from '../operator-methods.ts';

export interface RestrictionServices {
  readonly freezes: Pick<Freezes, 'isFrozen'>;
  readonly catalog: Pick<KeyCatalog, 'find'>;
  readonly certificates: Pick<Certificates, 'status'>;
}

/** A role without a scope can already read every restriction in the members' logs. @throws Failure */
export function enforcedRestrictions(
  services: RestrictionServices,
  restrictions: readonly Restriction[],
  { decision }: Permission,
): boolean[] {
  if (restrictions.length === 0) return [];
  if (decision.scope !== undefined) {
    throw new Failure(
      'POLICY_DENIED',
      'your role has a scope: checking restrictions needs an unscoped role',
      { because: 'role-scoped' },
    );
  }
  if (restrictions.length > MAX_RESTRICTIONS) {
    throw new Failure('REQUEST_INVALID', `one call checks at most ${MAX_RESTRICTIONS} restrictions`);
  }
  return restrictions.map((one) => isEnforced(services, one));
}

function isEnforced(services: RestrictionServices, { kind, subject }: Restriction): boolean {
  if (kind === 'withdrawal') {
    const version = versionNamed(services, subject);
    // A broker cannot use a version that it does not know, as after a restore.
    return version === undefined || isWithdrawn(version.state);
  }
  if (kind === 'compromise') return Boolean(versionNamed(services, subject)?.compromisedAt);
  if (kind === 'revocation') return isRevoked(services, subject);
  const frozen = ([...FREEZE_KINDS, CUT_OFF] as const).find((one) => one === kind);
  if (frozen === undefined) {
    throw new Failure('REQUEST_INVALID', `\`${truncateForAudit(kind)}\` is not a kind of restriction`);
  }
  return services.freezes.isFrozen(frozen, subject);
}

function versionNamed({ catalog }: RestrictionServices, subject: string): KeyVersion | undefined {
  const [, key, version] = /^([^@]+)@([1-9]\d*)$/.exec(subject) ?? [];
  if (key === undefined) throw new Failure('REQUEST_INVALID', 'a key version must be given as KEY@VERSION');
  return catalog.find(key, Number(version));
}

function isRevoked({ certificates }: RestrictionServices, subject: string): boolean {
  const [, authorityKeyId, serial] = /^(\w*) (\w+)$/.exec(subject) ?? [];
  if (authorityKeyId === undefined || serial === undefined) {
    throw new Failure('REQUEST_INVALID', 'a certificate must be given as `AUTHORITY-KEY-ID SERIAL`');
  }
  return certificates.status?.isRevoked(authorityKeyId, serial) === true;
}
