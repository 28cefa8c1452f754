/**
 * Defines the `attestation` section of lastmile.yaml: its schema, the defaults for each issuer type, and its
 * validation.
 */

import { z } from 'zod';
import { quoteSource } from '../../../policy/source/source-issue.ts';
import type { FileFinding, Findings } from '../../common/config/file-checks.ts';
import { leadsTo } from '../../common/config/paths.ts';
import { duration, isLoopback } from '../../common/config/values.ts';
import { canMeet, templateObjection } from '../../identity/oidc/id-template.ts';
import { type Issuer, type JwksSource, PRESETS } from '../../identity/oidc/issuer.ts';
import { toEgress } from './egress.ts';
import type { ConfigDocument } from './schema.ts';

const text = () => z.string().min(1).max(1024);
const audience = z
  .string()
  .regex(/^[!"$-~]{1,255}$/, 'must be 1 to 255 ASCII characters without spaces and `#`');
const claim = z
  .string()
  .regex(/^(?!__proto__$)[!-z~]{1,128}$/, 'must be the name of a claim, or a JSON Pointer');

/**
 * These JWS header parameters carry or locate a key, or change how the JWS is processed, so they are unsafe to ignore.
 */
const RESERVED_HEADERS = ['crit', 'b64', 'cty', 'enc', 'zip', 'jku', 'jwk', 'x5c', 'x5u'];
const extraHeader = z
  .string()
  .regex(/^[!-~]{1,128}$/, 'must be the name of a header parameter')
  .refine((name) => !RESERVED_HEADERS.includes(name), `must be none of ${RESERVED_HEADERS.join(', ')}`);

const issuer = z.strictObject({
  name: z
    .string()
    .regex(/^[a-z0-9][a-z0-9-]{0,62}$/, 'must be 1 to 63 of a-z, 0-9 and dash')
    .describe('What rules, entries and freezes call it.'),
  type: z
    .enum(['github', 'gitlab', 'kubernetes', 'oidc'])
    .describe('Sets the defaults of the other keys (broker/identity/attest/README.md).'),
  issuer: text()
    .optional()
    .describe('`iss` of its JWTs, exactly. Default for `github` and `gitlab`: that of the public service.'),
  audience: audience.optional().describe('Instead of `attestation.audience`, where the issuer dictates it.'),
  extra_audiences: z
    .array(audience)
    .max(32)
    .optional()
    .describe(
      'Other values that `aud` may have beside the broker’s, such as Keycloak’s `account`. Each of those services could present a bearer token here.',
    ),
  extra_headers: z
    .array(extraHeader)
    .max(16)
    .optional()
    .describe('Other header parameters that its JWTs may have, such as Clerk’s `cat`. They are ignored.'),
  jwks_file: leadsTo('jwks', text())
    .optional()
    .describe('File with its public keys, a JWK Set. Watched. This or `jwks_url`.'),
  jwks_url: text()
    .optional()
    .describe(
      '`https://…` of its JWK Set; `http://` for loopback addresses in development. Redirects are not followed. `github` and `gitlab` have a default; other types use OpenID discovery at `issuer`.',
    ),
  jwks_ca: leadsTo('roots', text())
    .optional()
    .describe(
      'PEM file with the roots that `jwks_url` is trusted by, instead of the public ones. Read at each fetch.',
    ),
  jwks_token_file: leadsTo('password', text())
    .optional()
    .describe(
      'File of mode 0400 or 0600 with a bearer token for discovery and `jwks_url`, as a Kubernetes API server needs. Read at each fetch.',
    ),
  jwks_refresh: duration({ min: '1s', max: '1d' })
    .prefault('5m')
    .describe(
      'How often `jwks_url` is fetched. A JWT that no known key has signed has it fetched sooner, at most once in 10 seconds.',
    ),
  jwks_max_age: duration({ min: '2s', max: '7d' })
    .prefault('1d')
    .describe('How long the last keys count while the JWK Set cannot be loaded.'),
  spiffe_id: text()
    .optional()
    .describe(
      'Template of the SPIFFE ID, such as `spiffe://example.org/ci/{project_id}`. Each `{claim}` is a whole segment. Default: by `type`, below the name of the issuer.',
    ),
  require: z
    .record(claim, z.array(text()).min(1).max(256))
    .default({})
    .describe(
      'Claims, each with a list of the values that it may have, in quotes. `github` needs `repository_owner_id`, `repository_id` or `enterprise_id`; `gitlab` needs `namespace_id` or `project_id`.',
    ),
  record: z
    .array(claim)
    .max(16)
    .default([])
    .describe('Claims that rules see and every entry holds, beside those that `type` brings.'),
  strength: z
    .enum(['said', 'observed'])
    .optional()
    .describe(
      '`observed`: the issuer has started the workload itself. Default: `said` for `oidc`, otherwise `observed`.',
    ),
  vouches_for: z
    .enum(['workloads', 'subjects'])
    .default('workloads')
    .describe('`subjects`: its JWTs name somebody whom a workload acts for, and never the caller.'),
  max_lifetime: duration({ min: '1m', max: '30d' })
    .prefault('1d')
    .describe('A JWT that is valid for longer is refused.'),
  rebind: z
    .enum(['never', 'same-pod'])
    .default('never')
    .describe(
      '`same-pod`, for `kubernetes`: a restarted container may bind its bearer token to a new key, which ends the former credential. So may a thief.',
    ),
  rebinds_per_hour: z.int().min(1).max(60).default(6).describe('How often one pod may do that.'),
});

export const attestationSchema = z
  .strictObject({
    audience: audience
      .optional()
      .describe(
        'The only `aud` of every JWT: a name that no other service has, such as `https://lastmile.example.org`. Needed with `jwt_svid` or `issuers`.',
      ),
    credential_lifetime: duration({ min: '1s', max: '1h' })
      .prefault('10m')
      .describe('How long a credential counts.'),
    self_signed: z
      .boolean()
      .default(false)
      .describe('Lets workloads without an X.509-SVID connect with a self-signed certificate, to attest.'),
    jwt_svid: z
      .boolean()
      .default(false)
      .describe('Accepts JWT-SVIDs, each verified with the JWT keys in the bundle of its own trust domain.'),
    issuers: z
      .array(issuer)
      .max(32)
      .default([])
      .describe('OIDC issuers whose JWTs are accepted as evidence.'),
  })
  .prefault({})
  .describe('Which evidence workloads can exchange for a credential that is bound to their key.');

export interface AttestationConfig {
  /** Empty if JWTs are not accepted. */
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
      const { name, type, jwks_file: file, jwks_ca: ca, jwks_token_file: token } = written;
      const preset = PRESETS[type];
      const issuer = written.issuer ?? preset.issuer ?? '';
      const isDiscovered = (file ?? written.jwks_url ?? preset.jwksPath) === undefined;
      const path = preset.jwksPath ?? '/.well-known/openid-configuration';
      const url = file === undefined ? `${issuer.replace(/\/$/, '')}${path}` : undefined;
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
        extraAudiences: written.extra_audiences,
        extraHeaders: written.extra_headers,
        jwks: {
          file: file && at(file),
          url: written.jwks_url ?? url,
          caFile: ca && at(ca),
          refreshMs: written.jwks_refresh,
          maxAgeMs: written.jwks_max_age,
          discoveryOf: isDiscovered ? issuer : undefined,
          tokenFile: token && at(token),
          egress: file === undefined ? toEgress(document.egress) : undefined,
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
    if (jwks.file !== undefined && jwks.url !== undefined)
      add('needs exactly one of `jwks_file` and `jwks_url`');
    if (jwks.url === undefined) {
      if (jwks.caFile !== undefined) add('applies to `jwks_url` only', 'jwks_ca');
      if (jwks.tokenFile !== undefined) add('applies to `jwks_url` only', 'jwks_token_file');
    } else if (jwks.discoveryOf === undefined) add(urlFinding(jwks.url, document.profile), 'jwks_url');
    else if (urlFinding(jwks.url, document.profile) !== undefined)
      add('needs `jwks_file` or `jwks_url`: OpenID discovery needs an `issuer` that begins with https://');
    if (issuer.extraAudiences?.includes(issuer.audience))
      add('must list only other audiences than the broker’s', 'extra_audiences');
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
  // A JWT must never be valid for both a workload and a subject, or the recipient of a subject's JWT could authenticate
  // with it.
  if (one.issuer === other.issuer && (one.vouchesFor === other.vouchesFor || one.audience === other.audience))
    return `has the same \`issuer\` as ${name}, which needs another \`vouches_for\` and another \`audience\``;
  if (
    one.issuer === other.issuer &&
    (one.extraAudiences?.includes(other.audience) || other.extraAudiences?.includes(one.audience))
  )
    return `has the same \`issuer\` as ${name}, so neither may list the other’s \`audience\` in \`extra_audiences\``;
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
