/** `attestation` of lastmile.yaml: which evidence is exchanged for a credential. The descriptions are the reference. */

import { z } from 'zod';
import { leadsTo } from './places.ts';
import { duration } from './values.ts';

const text = () => z.string().min(1).max(1024);
const audience = z
  .string()
  .regex(/^[!"$-~]{1,255}$/, 'must be 1 to 255 ASCII characters without spaces and `#`');
const claim = z
  .string()
  .regex(/^(?!__proto__$)[!-z~]{1,128}$/, 'must be the name of a claim, or a JSON Pointer');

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
  jwks_file: leadsTo('jwks', text())
    .optional()
    .describe('File with its public keys, a JWK Set. Watched. This or `jwks_url`.'),
  jwks_url: text()
    .optional()
    .describe(
      '`https://…` of its JWK Set; `http://` for loopback addresses in development. Redirects are not followed. `github` and `gitlab` have a default.',
    ),
  jwks_ca: leadsTo('roots', text())
    .optional()
    .describe(
      'PEM file with the roots that `jwks_url` is trusted by, instead of the public ones. Read at each fetch.',
    ),
  jwks_refresh: duration({ min: '1s', max: '1d' })
    .prefault('5m')
    .describe(
      'How often `jwks_url` is fetched. An unknown `kid` has it fetched sooner, at most once in 10 seconds.',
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
