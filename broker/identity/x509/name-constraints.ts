/** Enforces the name constraints of certificate authorities. */

import type { GeneralName } from '@peculiar/asn1-x509';
import { IdentityError } from '../identity.ts';
import type { ParsedCertificate } from './certificate.ts';

/**
 * Checks the certificates below an authority against its name constraints (RFC 5280, section 4.2.1.10). Only URI and
 * DNS constraints are implemented. A constraint on another name type fails closed if a certificate has a name of that
 * type.
 * @throws IdentityError
 */
export function checkNameConstraints(
  authority: ParsedCertificate,
  below: readonly ParsedCertificate[],
): void {
  const constraints = authority.nameConstraints;
  if (constraints === undefined) return;
  const permitted = bases(constraints.permittedSubtrees ?? []);
  const excluded = bases(constraints.excludedSubtrees ?? []);
  const constrained = new Set([...permitted, ...excluded].map(kind));
  for (const certificate of below) {
    for (const name of namesOf(certificate)) {
      if (!constrained.has(name.kind)) continue;
      if (name.kind !== 'uri' && name.kind !== 'dns') {
        throw constraintError(
          `an authority constrains names of a kind that is not enforced here (${name.kind})`,
        );
      }
      const sameKind = (base: GeneralName) => kind(base) === name.kind;
      const allowing = permitted.filter(sameKind);
      if (allowing.length > 0 && !allowing.some((base) => isWithin(name, text(base), 'every'))) {
        throw constraintError(
          `a ${name.kind.toUpperCase()} name is outside the names that its authority may issue`,
        );
      }
      if (excluded.filter(sameKind).some((base) => isWithin(name, text(base), 'any'))) {
        throw constraintError(`a ${name.kind.toUpperCase()} name is excluded by its authority`);
      }
    }
  }
}

type Kind = 'uri' | 'dns' | 'directory' | 'other';
interface Name {
  readonly kind: Kind;
  readonly text: string;
}

function kind(name: GeneralName): Kind {
  if (name.uniformResourceIdentifier !== undefined) return 'uri';
  if (name.dNSName !== undefined) return 'dns';
  if (name.directoryName !== undefined) return 'directory';
  return 'other';
}

function text(name: GeneralName): string {
  return (name.uniformResourceIdentifier ?? name.dNSName ?? '').toLowerCase();
}

function bases(subtrees: Iterable<{ base: GeneralName; minimum: number; maximum?: number }>): GeneralName[] {
  return [...subtrees].map(({ base, minimum, maximum }) => {
    // RFC 5280: minimum MUST be zero and maximum MUST be absent.
    if (minimum !== 0 || maximum !== undefined)
      throw constraintError('name constraints have a minimum or a maximum');
    return base;
  });
}

function* namesOf(certificate: ParsedCertificate): Iterable<Name> {
  if (!certificate.subjectIsEmpty) yield { kind: 'directory', text: '' };
  for (const name of certificate.alternativeNames) yield { kind: kind(name), text: text(name) };
}

/** True if every host (or any host) that `name` matches is within `base`. The two modes differ for wildcards. */
function isWithin(name: Name, base: string, which: 'every' | 'any'): boolean {
  if (name.kind === 'uri') {
    const host = /^[a-z][a-z0-9+.-]*:\/\/([a-z0-9._-]+)(?:\/|$)/.exec(name.text)?.[1];
    // Fail closed: a URI without a plain host is never permitted and always excluded.
    if (host === undefined) return which === 'any';
    return base.startsWith('.') ? host.endsWith(base) && host.length > base.length : host === base;
  }
  const bare = base.startsWith('.') ? base.slice(1) : base;
  const within = (host: string) =>
    bare === '' || (!base.startsWith('.') && host === bare) || host.endsWith(`.${bare}`);
  if (!name.text.startsWith('*.')) return within(name.text);
  const parent = name.text.slice(2);
  return within(`x.${parent}`) || (which === 'any' && bare.endsWith(`.${parent}`));
}

function constraintError(message: string): IdentityError {
  return new IdentityError('SVID_UNTRUSTED', message, { rule: 'name-constraints' });
}
