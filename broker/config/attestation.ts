/** `attestation` of lastmile.yaml with the defaults of each issuer's type applied, and what it must not say. */

import { quoteSource } from '../../policy/source/source-issue.ts';
import { canMeet, templateObjection } from '../identity/oidc/id-template.ts';
import { type Issuer, type JwksSource, PRESETS } from '../identity/oidc/issuer.ts';
import type { FileFinding, Findings } from './files.ts';
import type { ConfigDocument } from './schema.ts';
import { isLoopback } from './values.ts';

export interface AttestationConfig {
  /** Empty where no JWT is accepted. */
  readonly audience: string;
  readonly credentialLifetimeMs: number;
  readonly selfSigned: boolean;
  readonly jwtSvid: boolean;
  readonly issuers: readonly (Issuer & { readonly jwks: JwksSource })[];
}

export function toAttestation(document: ConfigDocument, at: (path: string) => string): AttestationConfig {
  const { attestation } = document;
  const { audience = '' } = attestation;
  return {
    audience,
    credentialLifetimeMs: attestation.credential_lifetime,
    selfSigned: attestation.self_signed,
    jwtSvid: attestation.jwt_svid,
    issuers: attestation.issuers.map((written) => {
      const { name, type, jwks_file: file, jwks_ca: ca } = written;
      const preset = PRESETS[type];
      const issuer = written.issuer ?? preset.issuer ?? '';
      const url = file === undefined ? preset.jwksPath && `${issuer}${preset.jwksPath}` : undefined;
      return {
        name,
        type,
        issuer,
        audience: written.audience ?? audience,
        spiffeId: written.spiffe_id ?? `spiffe://${document.trust_domain}/${name}/${preset.path}`,
        require: written.require,
        record: [...new Set([...preset.record, ...written.record])],
        strength: written.strength ?? (type === 'oidc' ? 'said' : 'observed'),
        vouchesFor: written.vouches_for,
        maxLifetimeMs: written.max_lifetime,
        rebindsPerHour: written.rebind === 'same-pod' ? written.rebinds_per_hour : undefined,
        jwks: {
          file: file && at(file),
          url: written.jwks_url ?? url,
          caFile: ca && at(ca),
          refreshMs: written.jwks_refresh,
          maxAgeMs: written.jwks_max_age,
        },
      };
    }),
  };
}

export function checkAttestation(document: ConfigDocument, findings: Findings): void {
  const { audience, jwtSvid, issuers } = toAttestation(document, (path) => path);
  if (audience === '' && (jwtSvid || issuers.length > 0))
    findings.add(['attestation'], 'needs `audience`: without it a JWT for any other service would count');
  for (const [i, issuer] of issuers.entries()) {
    const add = (message: FileFinding, ...key: string[]) =>
      findings.add(['attestation', 'issuers', i, ...key], message);
    const { name, type, jwks } = issuer;
    const { owners } = PRESETS[type];
    if (
      name === document.trust_domain ||
      document.trust_domains.some((other) => other.name === name) ||
      document.trust_domains.some((domain) => domain.name === name)
    )
      add('is the name of a trust domain, which issues SVIDs', 'name');
    if (issuer.issuer === '') add('needs `issuer`, the `iss` of its JWTs');
    if ((jwks.file === undefined) === (jwks.url === undefined))
      add('needs exactly one of `jwks_file` and `jwks_url`');
    if (jwks.url !== undefined) add(urlFinding(jwks.url, document.profile), 'jwks_url');
    else if (jwks.caFile !== undefined) add('applies to `jwks_url` only', 'jwks_ca');
    if (jwks.maxAgeMs <= jwks.refreshMs) add('`jwks_max_age` must be longer than `jwks_refresh`');
    add(templateObjection(issuer.spiffeId, document.trust_domain), 'spiffe_id');
    if (owners?.every((claim) => issuer.require[claim] === undefined))
      add(
        `everybody with an account gets JWTs from it: name yours under \`require\`, by ${owners.join(' or ')}`,
      );
    if (issuer.rebindsPerHour !== undefined && (type !== 'kubernetes' || issuer.vouchesFor === 'subjects'))
      add('applies to workloads of `type: kubernetes` only', 'rebind');
    for (const other of issuers.slice(0, i)) add(clash(issuer, other));
  }
}

function clash(one: Issuer, other: Issuer): FileFinding {
  const name = quoteSource(other.name);
  if (one.name === other.name) return `another issuer is named ${name}`;
  // One JWT must never be both: whoever was handed a subject's token could pass as that workload.
  if (one.issuer === other.issuer && (one.vouchesFor === other.vouchesFor || one.audience === other.audience))
    return `has the same \`issuer\` as ${name}, which needs another \`vouches_for\` and another \`audience\``;
  if ([one.vouchesFor, other.vouchesFor].includes('subjects') && canMeet(one.spiffeId, other.spiffeId))
    return `its \`spiffe_id\` can give the same IDs as that of ${name}: subjects need IDs of their own`;
  return undefined;
}

function urlFinding(text: string, profile: ConfigDocument['profile']): FileFinding {
  const url = URL.parse(text);
  if (url === null || url.username !== '' || url.password !== '')
    return 'must be a URL without user and password';
  const isLocal = profile === 'development' && isLoopback(url.hostname.replace(/^\[|\]$/g, ''));
  return url.protocol === 'https:' || (url.protocol === 'http:' && isLocal)
    ? undefined
    : 'must begin with https://';
}
