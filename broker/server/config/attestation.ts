/** Defines and validates the `attestation` section of lastmile.yaml. */

import { z } from 'zod';
import { quoteSource } from '../../../policy/source/source-issue.ts';
import type { FileFinding, Findings } from '../../common/config/file-checks.ts';
import { markAsPath } from '../../common/config/paths.ts';
import * as rules from '../../common/config/security-rules.ts';
import { GOVERNED, group, LIVE, setting } from '../../common/config/setting.ts';
import { duration, isLoopback, itemName } from '../../common/config/values.ts';
import { checkIdTemplate, templatesOverlap } from '../../identity/oidc/id-template.ts';
import { type Issuer, type JwksSource, PRESETS } from '../../identity/oidc/issuer.ts';
import { toEgress } from './egress.ts';
import { checkHardware, hardwareSchema, toHardware } from './hardware.ts';
import type { ConfigDocument } from './schema.ts';
import { checkStatements, statementSchema, toStatement } from './statements.ts';

const text = () => z.string().min(1).max(1024);
const audience = z
  .string()
  .regex(/^[!"$-~]{1,255}$/, 'must be 1 to 255 ASCII characters without spaces and `#`');
const claim = z
  .string()
  .regex(/^(?!__proto__$)[!-z~]{1,128}$/, 'must be the name of a claim, or a JSON Pointer');

/** These JWS header parameters supply a key or change the processing, so they are unsafe to ignore. */
const RESERVED_HEADERS = ['crit', 'b64', 'cty', 'enc', 'zip', 'jku', 'jwk', 'x5c', 'x5u'];
const extraHeader = z
  .string()
  .regex(/^[!-~]{1,128}$/, 'must be the name of a header parameter')
  .refine((name) => !RESERVED_HEADERS.includes(name), `must be none of ${RESERVED_HEADERS.join(', ')}`);

const issuer = group({
  name: setting(itemName(), {
    description: 'The name that identifies this issuer in rules, audit entries and freezes.',
    reload: GOVERNED,
    security: rules.ITEM_NAME,
  }),
  type: setting(z.enum(['github', 'gitlab', 'kubernetes', 'aws', 'google', 'oidc']), {
    description:
      'The kind of issuer, which sets the defaults of the other keys. See [workload identity](../guides/workload-identity.md) and [cloud identity](../guides/cloud-identity.md).',
    reload: GOVERNED,
    security: rules.ANY,
  }),
  issuer: setting(text().optional(), {
    description:
      'The exact `iss` claim of the issuer’s JWTs. For `github`, `gitlab` and `google`, defaults to that of the public service.',
    reload: GOVERNED,
    security: rules.PUBLIC_ENDPOINT,
  }),
  audience: setting(audience.optional(), {
    description: 'Overrides `attestation.audience` for an issuer that requires a particular audience.',
    reload: GOVERNED,
    security: rules.ANY,
  }),
  extra_audiences: setting(z.array(audience).max(32).optional(), {
    description:
      'Other values that `aud` may contain alongside the broker’s audience, such as Keycloak’s `account`. Each of these services could present a bearer token it received to the broker.',
    reload: GOVERNED,
    security: rules.MORE_WEAKENS,
  }),
  extra_headers: setting(z.array(extraHeader).max(16).optional(), {
    description: 'Additional JWT header parameters to accept and ignore, such as Clerk’s `cat`.',
    reload: GOVERNED,
    security: rules.MORE_WEAKENS,
  }),
  jwks_file: setting(markAsPath('jwks', text()).optional(), {
    description:
      'A file with the issuer’s public keys as a JWK Set, reloaded when it changes. Cannot be combined with `jwks_url`.',
    reload: GOVERNED,
    security: rules.TRUST_FILE,
  }),
  jwks_url: setting(text().optional(), {
    description:
      'The `https://` URL of the issuer’s JWK Set. In development, loopback addresses may use `http://`. Redirects are not followed. `github` and `gitlab` have a default; other types use OpenID discovery at `issuer`.',
    reload: GOVERNED,
    security: rules.ENDPOINT,
  }),
  jwks_ca: setting(markAsPath('roots', text()).optional(), {
    description:
      'A PEM file with the CA certificates that verify `jwks_url`, replacing the public roots. Read at each fetch.',
    reload: GOVERNED,
    security: rules.TRUST_FILE,
  }),
  jwks_token_file: setting(markAsPath('password', text()).optional(), {
    description:
      'A file of mode 0400 or 0600 with a bearer token for discovery and `jwks_url`, as a Kubernetes API server requires. Read at each fetch.',
    reload: GOVERNED,
    security: rules.OWN_CREDENTIAL,
  }),
  jwks_refresh: setting(duration({ min: '1s', max: '1d' }).prefault('5m'), {
    description:
      'How often to fetch `jwks_url`. A JWT signed by an unknown key triggers an early fetch, at most once every 10 seconds.',
    reload: GOVERNED,
    security: rules.HIGHER_WEAKENS,
  }),
  jwks_max_age: setting(duration({ min: '2s', max: '7d' }).prefault('1d'), {
    description: 'How long cached keys stay valid while the JWK Set cannot be loaded.',
    reload: GOVERNED,
    security: rules.HIGHER_WEAKENS,
  }),
  spiffe_id: setting(text().optional(), {
    description:
      'A template that maps claims to a SPIFFE ID, such as `spiffe://example.org/ci/{project_id}`. Each `{claim}` must be a complete path segment. The default depends on `type`, and its path starts with the issuer’s name.',
    reload: GOVERNED,
    security: rules.ANY,
  }),
  require: setting(z.record(claim, z.array(text()).min(1).max(256)).default({}), {
    description:
      'Required claims, each with a list of allowed values in quotes. `github` needs `repository_owner_id`, `repository_id` or `enterprise_id`; `gitlab` needs `namespace_id` or `project_id`; `google` needs `sub` or `project_number`.',
    reload: GOVERNED,
    security: rules.REQUIRED_CLAIMS,
  }),
  record: setting(z.array(claim).max(16).default([]), {
    description:
      'Claims to expose to rules and record in every audit entry, in addition to the defaults for `type`.',
    reload: GOVERNED,
    security: rules.ANY_MEMBER,
  }),
  record_items: setting(z.record(claim, z.array(text()).min(1).max(1024)).optional(), {
    description:
      'For list claims in `record`, the items to keep if the claims are too large to record. A condition that needs an omitted item denies the request. See [many groups](../guides/single-sign-on.md#people-in-many-groups).',
    reload: GOVERNED,
    security: rules.irrelevant('a condition that needs an omitted item denies the request'),
  }),
  strength: setting(z.enum(['said', 'observed']).optional(), {
    description:
      '`observed` means that the issuer started the workload itself; `said` means that it only asserts the identity. Defaults to `said` for `aws`, `google` and `oidc`, otherwise `observed`.',
    reload: GOVERNED,
    // `observed` satisfies more rules.
    security: rules.strongestFirst('said', 'observed'),
  }),
  vouches_for: setting(z.enum(['workloads', 'subjects']).default('workloads'), {
    description:
      'With `subjects`, the issuer’s JWTs identify the party on whose behalf a workload acts, and never authenticate a caller.',
    reload: GOVERNED,
    security: rules.ANY,
  }),
  max_lifetime: setting(duration({ min: '1m', max: '30d' }).prefault('1d'), {
    description: 'JWTs with a longer validity period are rejected.',
    reload: GOVERNED,
    security: rules.HIGHER_WEAKENS,
  }),
  rebind: setting(z.enum(['never', 'same-pod']).default('never'), {
    description:
      'With `same-pod` (`kubernetes` only), a restarted container can bind its bearer token to a new key, which revokes the previous credential. An attacker who steals the bearer token can do the same.',
    reload: GOVERNED,
    security: rules.strongestFirst('never', 'same-pod'),
  }),
  rebinds_per_hour: setting(z.int().min(1).max(60).default(6), {
    description: 'The maximum number of rebinds per pod per hour.',
    reload: GOVERNED,
    security: rules.HIGHER_WEAKENS,
  }),
});

export const attestationSchema = group({
  audience: setting(audience.optional(), {
    description:
      'The `aud` claim that every JWT must have. Choose a name that no other service uses, such as `https://lastmile.example.org`. Required with `jwt_svid` or `issuers`.',
    reload: GOVERNED,
    security: rules.ANY,
  }),
  credential_lifetime: setting(duration({ min: '1s', max: '1h' }).prefault('10m'), {
    description: 'How long a credential is valid.',
    reload: LIVE,
    security: rules.HIGHER_WEAKENS,
  }),
  self_signed: setting(z.boolean().default(false), {
    description:
      'Lets workloads without an X.509-SVID connect with a self-signed certificate in order to attest.',
    reload: GOVERNED,
    security: rules.ON_WEAKENS,
  }),
  jwt_svid: setting(z.boolean().default(false), {
    description: 'Accepts JWT-SVIDs, each verified with the JWT keys in the bundle of its own trust domain.',
    reload: GOVERNED,
    security: rules.ON_WEAKENS,
  }),
  issuers: setting(z.array(issuer).max(256).default([]), {
    description: 'OIDC issuers whose JWTs are accepted as evidence.',
    reload: GOVERNED,
    security: rules.ADDING_WEAKENS,
  }),
  hardware: setting(z.array(hardwareSchema).max(16).default([]), {
    description:
      'Sources of hardware evidence. Evidence is appraised by the first source of its type that accepts it.',
    reload: GOVERNED,
    security: rules.ADDING_WEAKENS,
    isOrdered: true,
  }),
  statements: setting(z.array(statementSchema).max(16).default([]), {
    description:
      'Trusted signers of in-toto statements, such as build provenance and scans. The first source that accepts a statement applies.',
    reload: GOVERNED,
    security: rules.ADDING_WEAKENS,
    isOrdered: true,
  }),
})
  .prefault({})
  .describe('The evidence that workloads can exchange for a credential bound to their key.');

export type AttestationConfig = ReturnType<typeof toAttestation>;

/** A cluster's members compare a digest of the result, so its names and their order must stay. */
export function toAttestation(document: ConfigDocument, at: (path: string) => string) {
  const { attestation } = document;
  return {
    /** Empty if JWTs are not accepted. */
    audience: attestation.audience ?? '',
    credentialLifetimeMs: attestation.credential_lifetime,
    selfSigned: attestation.self_signed,
    jwtSvid: attestation.jwt_svid,
    issuers: attestation.issuers.map((written) => toIssuer(written, document, at)),
    hardware: attestation.hardware.map((written) => toHardware(written, at)),
    statements: attestation.statements.map((written) => toStatement(written, at)),
  } as const;
}

function toIssuer(
  written: z.output<typeof issuer>,
  document: ConfigDocument,
  at: (path: string) => string,
): Issuer & { readonly jwks: JwksSource } {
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
    audience: written.audience ?? document.attestation.audience ?? '',
    spiffeId: written.spiffe_id ?? `spiffe://${document.trust_domain}/${name}/${preset.path}`,
    require: written.require,
    record: [...new Set([...preset.record, ...written.record])],
    recordItems: written.record_items,
    strength: written.strength ?? preset.strength ?? 'observed',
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
}

export function checkAttestation(document: ConfigDocument, findings: Findings): void {
  const { audience, jwtSvid, issuers } = toAttestation(document, (path) => path);
  if (audience === '' && (jwtSvid || issuers.length > 0))
    findings.add(
      ['attestation'],
      'needs `audience`: without it, a JWT issued for any other service would be accepted',
    );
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
      add('must not include the broker’s own audience', 'extra_audiences');
    if (jwks.maxAgeMs <= jwks.refreshMs) add('`jwks_max_age` must be longer than `jwks_refresh`');
    add(checkIdTemplate(issuer.spiffeId, document.trust_domain), 'spiffe_id');
    if (owners?.every((claim) => issuer.require[claim] === undefined))
      add(
        `any account can get JWTs from this issuer: restrict it to yours under \`require\`, with ${owners.join(' or ')}`,
      );
    if (issuer.rebindsPerHour !== undefined && (type !== 'kubernetes' || issuer.vouchesFor === 'subjects'))
      add('applies to workloads of `type: kubernetes` only', 'rebind');
    add(unrecordedList(issuer), 'record_items');
    for (const other of issuers.slice(0, i)) add(issuerConflict(issuer, other));
  }
  const { trust_domain: trustDomain, administrators } = document;
  const trustDomains = [trustDomain, ...document.trust_domains.map(({ name }) => name)];
  checkHardware(
    document.attestation.hardware,
    { trustDomain, trustDomains, issuers, administrators },
    findings,
  );
  const names = [...issuers, ...document.attestation.hardware].map(({ name }) => name);
  checkStatements(document.attestation.statements, [...trustDomains, ...names], findings);
}

function unrecordedList({ record, recordItems = {} }: Issuer): FileFinding {
  const name = Object.keys(recordItems).find((one) => !record.includes(one));
  return name && `names the claim ${quoteSource(name)}: add it to \`record\``;
}

function issuerConflict(one: Issuer, other: Issuer): FileFinding {
  const name = quoteSource(other.name);
  if (one.name === other.name) return `another issuer is named ${name}`;
  // If a JWT were valid for both a workload and a subject, its recipient could authenticate with it.
  if (one.issuer === other.issuer && (one.vouchesFor === other.vouchesFor || one.audience === other.audience))
    return `has the same \`issuer\` as ${name}, which needs another \`vouches_for\` and another \`audience\``;
  if (
    one.issuer === other.issuer &&
    (one.extraAudiences?.includes(other.audience) || other.extraAudiences?.includes(one.audience))
  )
    return `has the same \`issuer\` as ${name}, so neither may list the other’s \`audience\` in \`extra_audiences\``;
  if (
    [one.vouchesFor, other.vouchesFor].includes('subjects') &&
    templatesOverlap(one.spiffeId, other.spiffeId)
  )
    return `its \`spiffe_id\` can produce the same IDs as that of ${name}: subjects need IDs of their own`;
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
