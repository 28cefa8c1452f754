/** Lists the evidence sources configured in lastmile.yaml. A new policy that requires any other source is rejected. */

import { type EvidenceSource, SVID_STRENGTH } from '../../../policy/names/identity-facts.ts';
import { claimNames, PINS } from '../../identity/hardware/claims.ts';
import { statementClaimNames } from '../../identity/statement/source.ts';
import { isDefaultMeasurement } from '../../proto/default-measurements.ts';
import type { LastmileConfig } from '../config/config.ts';
import type { HardwareConfig } from '../config/hardware.ts';

export function evidenceSources({ attestation, trustDomains }: LastmileConfig): readonly EvidenceSource[] {
  const svids: EvidenceSource['kind'][] = attestation.jwtSvid ? ['x509-svid', 'jwt-svid'] : ['x509-svid'];
  return [
    ...trustDomains.flatMap(({ name }) =>
      svids.map(
        (kind): EvidenceSource => ({
          kind,
          issuer: name,
          strength: SVID_STRENGTH,
          claims: [],
          isForSubjects: false,
        }),
      ),
    ),
    ...attestation.issuers.map(
      ({ name, strength, record, vouchesFor, spiffeId }): EvidenceSource => ({
        kind: 'oidc',
        issuer: name,
        strength,
        claims: record,
        isForSubjects: vouchesFor === 'subjects',
        idTemplate: spiffeId,
      }),
    ),
    ...attestation.hardware.map(
      (source): EvidenceSource => ({
        kind: source.type,
        issuer: source.name,
        strength: 'hardware-signed',
        claims: claimNames(source),
        isForSubjects: false,
        idTemplate: source.spiffeId,
        unpinned: PINS[source.type].filter((claims) => !claims.some((claim) => isPinned(source, claim))),
      }),
    ),
    ...attestation.statements.map(
      (source): EvidenceSource => ({
        kind: 'statement',
        issuer: source.name,
        strength: 'said',
        claims: statementClaimNames(source),
        isForSubjects: false,
        isUndated: (source.sigstore ?? source.issuedAt) === undefined,
      }),
    ),
  ];
}

function isPinned({ files, require }: HardwareConfig, claim: string): boolean {
  if (claim === 'ek' && files.eks !== undefined) return true;
  return require[claim]?.some(isDefaultMeasurement) === false;
}
