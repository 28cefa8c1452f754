/** Defines the schema of a key use rule. */

import { z } from 'zod';
import { CONTEXT_FIELDS } from '../../broker/base/context-limits.ts';
import { ALGORITHMS } from '../../hsm-adapters/algorithms.ts';
import { JWT_NOT_BEFORE } from '../decision.ts';
import { ANY_REGION, REGION, REGION_RULE } from '../names/region.ts';
import { ALL_OPERATIONS, OPERATIONS } from '../operations.ts';
import { DEFAULT_LIMIT_UNIT, DEFAULT_LIMIT_WINDOW } from './defaults.ts';
import { quorum } from './quorum-schema.ts';
import { duration, id, keyPatterns, owner, workloadPatterns } from './schema-parts.ts';
import { EVIDENCE_KINDS, STRENGTHS } from './vocabulary.ts';

const MAX_NETWORKS = 256;

const instant = z.string().min(1).max(40);
const description = z.string().max(1024).optional().describe('A free-text description.');
const texts = (what: string) =>
  z.array(z.string().min(1).max(1024)).min(1).max(256).optional().describe(what);

export const dates: z.ZodArray<z.ZodString> = z.array(z.string().min(1).max(32)).min(1).max(512);

export const window = z.strictObject({
  days: z
    .string()
    .min(1)
    .max(64)
    .default('mon-sun')
    .describe('The weekdays on which the window starts, such as `mon-fri` or `sat,sun`.'),
  from: z
    .string()
    .min(1)
    .max(8)
    .default('00:00')
    .describe('The start time in `zone`, as `HH:MM` (inclusive).'),
  to: z
    .string()
    .min(1)
    .max(8)
    .default('24:00')
    .describe(
      'The end time in `zone`, as `HH:MM` (exclusive). If it is before `from`, the window ends on the next day.',
    ),
  zone: z.string().min(1).max(64).describe('IANA time zone, such as `Europe/Berlin` or `UTC`.'),
  dates: dates
    .optional()
    .describe(
      'Restricts the window to these dates: `2026-12-24`, `2026-12-24..2027-01-06`, or `12-24` for every year.',
    ),
  except: z
    .array(id)
    .min(1)
    .max(16)
    .optional()
    .describe('Names from `calendars`. The window is closed on their dates.'),
});

export const limit = z.strictObject({
  max: z.number().int().min(1).describe('The maximum number of calls or bytes per period.'),
  per: z
    .string()
    .min(1)
    .max(16)
    .describe(
      'A window length such as `1s`, `1h` or `30d`; `day`, `week` (from Monday), `month`, `quarter` or `year` for a budget that follows the calendar; or `life` for one that never resets.',
    ),
  zone: z
    .string()
    .min(1)
    .max(64)
    .optional()
    .describe(
      'IANA time zone of the calendar. Required for `day`, `week`, `month`, `quarter` and `year`, and only for them.',
    ),
  by: z
    .enum(['workload', 'key', 'workload-and-key', 'trust-domain', 'rule', 'subject'])
    .describe(
      'Keeps a separate counter for each value of this. `subject` is the delegating subject, or the workload itself without delegation. `rule` is a single counter, also for a named limit.',
    ),
  unit: z
    .enum(['calls', 'bytes'])
    .default(DEFAULT_LIMIT_UNIT)
    .describe(
      'Counts calls or bytes. Bytes are the size of the message, digest, plaintext, ciphertext, claims, payload or CSR (without a CSR, the public key and names), or the number of random bytes requested.',
    ),
  window: z
    .enum(['smooth', 'fixed'])
    .default(DEFAULT_LIMIT_WINDOW)
    .describe('Has no effect. With either value, no interval of length `per` admits more than `max`.'),
  burst: z
    .number()
    .int()
    .min(1)
    .optional()
    .describe(
      'The largest burst, at most `max`. Capacity refills evenly at `max` per `per`. Smooth windows only.',
    ),
  epoch: z
    .number()
    .int()
    .min(1)
    .max(1_000_000)
    .optional()
    .describe('Raise this to start the count afresh. Defaults to 1.'),
});

const guard = z
  .strictObject({
    monotonic: z
      .string()
      .min(1)
      .max(4096)
      .optional()
      .describe('A CEL expression for an integer that must exceed every previously signed value.'),
    unique: z
      .string()
      .min(1)
      .max(4096)
      .optional()
      .describe('A CEL expression for a string or integer that must not have been signed before.'),
    epoch: z
      .number()
      .int()
      .min(1)
      .max(1_000_000)
      .optional()
      .describe('Raise this to start the history afresh. Defaults to 1.'),
  })
  .describe('Set exactly one of `monotonic` and `unique`.');

const jwt = z
  .strictObject({
    issuers: texts('The allowed values of `iss`. `*` matches any characters.'),
    subjects: texts('The allowed values of `sub`. `*` matches any characters.'),
    audiences: texts('The allowed audiences. `aud` must not be empty, and each of its values must match.'),
    types: texts('The allowed values of the `typ` header parameter.'),
    claims: texts(
      'The allowed claim names, in addition to `iss`, `sub`, `aud` and those that the broker sets.',
    ),
    maxLifetime: duration.optional().describe('The maximum time from `iat` to `exp`.'),
    notBefore: z
      .enum(JWT_NOT_BEFORE)
      .optional()
      .describe(
        '`now` requires `nbf`, set to the signing time, and `none` forbids it. Also the default for requests that do not specify it.',
      ),
    finishedPayload: z
      .boolean()
      .optional()
      .describe(
        'Also allows finished payloads, in which the caller sets `iat`, `nbf`, `exp` and `jti`. The broker checks the times against its clock.',
      ),
  })
  .describe('Constraints on the JWT. Only for `sign-jwt`.');

const certificate = z
  .strictObject({
    profiles: z
      .array(id)
      .min(1)
      .max(64)
      .describe('The allowed profiles, by their ids in `certificateProfiles`.'),
    maxLifetime: duration.optional().describe('The maximum requested time from `notBefore` to `notAfter`.'),
  })
  .describe('Constraints on the certificate. Only for `sign-certificate`, and required to allow it.');

const dsse = z
  .strictObject({
    payloadTypes: texts('The allowed values of `payloadType`. `*` matches any characters.'),
    predicateTypes: texts("The allowed values of an in-toto statement's `predicateType`."),
    subjects: texts('The allowed subject names. The statement must have a subject, and each one must match.'),
  })
  .describe('Constraints on the DSSE envelope. Only for `sign-dsse`.');

const sshOptions = (what: string) =>
  z
    .array(z.string().regex(/^[\w.@-]{1,64}(?:=[ -~]{1,512})?$/, 'NAME, NAME=VALUE or NAME=*'))
    .min(1)
    .max(64)
    .optional()
    .describe(`${what} Write each as \`NAME\`, as \`NAME=VALUE\`, or as \`NAME=*\` for any value.`);

const ssh = z
  .strictObject({
    principals: z
      .array(z.string().min(1).max(255))
      .min(1)
      .max(256)
      .describe('The allowed user or host names. `*` matches any characters. Every principal must match.'),
    maxLifetime: duration.describe('The maximum time from signing to expiry.'),
    types: z
      .array(z.enum(['user', 'host']))
      .min(1)
      .max(2)
      .optional()
      .describe('The allowed certificate types. Defaults to `[user]`.'),
    keyIds: texts(
      'The key IDs that a caller may choose instead of its SPIFFE ID. `*` matches any characters.',
    ),
    extensions: sshOptions('The allowed extensions, by default none.'),
    criticalOptions: sshOptions('The required critical options. No others are allowed.'),
  })
  .describe('Constraints on the SSH certificate. Required for `sign-ssh-certificate`, and only for it.');

const evidence = z
  .strictObject({
    has: z
      .array(z.enum(EVIDENCE_KINDS))
      .min(1)
      .max(8)
      .optional()
      .describe('The caller must present all of these kinds of evidence.'),
    issuer: z
      .array(z.string().min(1).max(255))
      .min(1)
      .max(64)
      .optional()
      .describe(
        "The allowed issuers and hardware sources, by their names in lastmile.yaml. An SVID's issuer is its trust domain.",
      ),
    strength: z.enum(STRENGTHS).optional().describe('The minimum strength of the evidence.'),
    max_age: duration
      .optional()
      .describe(
        'The maximum age of the evidence, measured from its `iat`, its `notBefore`, or the appraisal of hardware evidence.',
      ),
    bearer: z
      .literal(false)
      .optional()
      .describe(
        "`false` rejects bearer tokens: the issuer must have bound the evidence to the workload's key.",
      ),
  })
  .describe(
    "Requirements on the caller's evidence. One piece must meet all of them; with `has`, one piece of each kind must.",
  );

const statement = z.strictObject({
  issuer: z
    .string()
    .min(1)
    .max(63)
    .describe('The name of a source in `attestation.statements` of lastmile.yaml.'),
  subject: z
    .string()
    .min(1)
    .max(4096)
    .describe(
      'A CEL expression, such as `request.digest`, that must equal a subject of the statement as `sha256:HEX`.',
    ),
  max_age: duration.optional().describe('The maximum age of the statement, measured from its verified time.'),
});

const context = z
  .strictObject({
    require: z
      .array(z.enum(CONTEXT_FIELDS))
      .min(1)
      .max(CONTEXT_FIELDS.length)
      .optional()
      .describe('The fields that the request must set.'),
    tool: texts('Requires `tool` to have one of these values. `*` matches any characters.'),
    artefact: texts('Requires `artefact` to have one of these values. `*` matches any characters.'),
    reason: texts('Requires `reason` to have one of these values. `*` matches any characters.'),
    ticket: texts('Requires `ticket` to have one of these values. `*` matches any characters.'),
  })
  .describe("Requirements on the request's context, which is the caller's own, unverified claim.");

export const rule = z.strictObject({
  id,
  effect: z
    .enum(['allow', 'deny'])
    .default('allow')
    .describe(
      'Whether the rule allows or denies. A matching deny rule overrides every allow rule, unless it has `except-emergency`.',
    ),
  workloads: workloadPatterns,
  keys: keyPatterns
    .optional()
    .describe(
      'Key name patterns. `*` matches one segment, and `**` zero or more. Required except for `operations: [random]`.',
    ),
  operations: z
    .array(z.enum([...OPERATIONS, ALL_OPERATIONS]))
    .min(1)
    .max(OPERATIONS.length)
    .describe(
      'The operations that the rule matches. `random` uses no key and needs a separate rule. In a deny rule, `[all]` matches every operation that uses a key, including future ones.',
    ),
  'except-operations': z
    .array(z.enum(OPERATIONS))
    .min(1)
    .max(OPERATIONS.length)
    .optional()
    .describe(
      'In a deny rule, the operations that it deliberately leaves open, such as `sign-jwt` beside a denied `sign`. It changes no decision.',
    ),
  algorithms: z
    .array(z.enum([...ALGORITHMS, 'EdDSA']))
    .min(1)
    .max(ALGORITHMS.length + 1)
    .optional()
    .describe(
      "JOSE algorithm names. Defaults to all of the key's algorithms. `EdDSA` is an alias of `Ed25519`.",
    ),
  windows: z
    .array(window)
    .min(1)
    .max(32)
    .optional()
    .describe('Time windows. The rule matches only while one of them is open.'),
  'not-before': instant
    .optional()
    .describe('The rule matches only from this time (RFC 3339), such as `2026-12-01T00:00:00Z`.'),
  'not-after': instant.optional().describe('The rule expires at this time (RFC 3339).'),
  'dormant-after': duration
    .optional()
    .describe(
      'Freezes the rule after it has allowed no request for this long, at least `1h`. An operator must then unfreeze it.',
    ),
  freshness: duration
    .optional()
    .describe(
      "In a cluster, disables the rule while the broker's local replica of freezes, policy and keys is older than this. At least `1s`. `cluster.grace` is the default and the upper bound.",
    ),
  'other-regions': z
    .array(z.string().refine((name) => name === ANY_REGION || REGION.test(name), `${REGION_RULE}, or *`))
    .min(1)
    .max(64)
    .optional()
    .describe(
      "Allows failover to tokens in these regions when none is available in the broker's own. `*` means any region. By default there is no failover.",
    ),
  networks: z
    .array(z.string().min(1).max(64))
    .min(1)
    .max(MAX_NETWORKS)
    .optional()
    .describe(
      "IPv4 or IPv6 networks such as `10.0.0.0/24`, or single addresses. The rule matches only if the caller's address is in one of them. An unknown address fails an allow rule and matches a deny rule.",
    ),
  when: z
    .string()
    .min(1)
    .max(4096)
    .optional()
    .describe(
      'A CEL condition over `request`, `workload`, `evidence`, `claims`, `subject`, `actor`, `key`, `connection` and `now`. On an evaluation error, an allow rule does not match and a deny rule does.',
    ),
  evidence: evidence.optional(),
  statements: z
    .array(statement)
    .min(1)
    .max(4)
    .optional()
    .describe(
      'Signed statements that the caller must present. `when` can read their claims as `claims.ISSUER.NAME`.',
    ),
  proof: z
    .enum(['required'])
    .optional()
    .describe(
      "Requires the request to be signed with the workload's key, so that a gateway cannot forge or alter it.",
    ),
  subjects: workloadPatterns
    .optional()
    .describe(
      "SPIFFE ID patterns. The rule matches only requests on behalf of one of these subjects, and the subject's own rules must also allow the request.",
    ),
  context: context.optional(),
  jwt: jwt.optional(),
  certificate: certificate.optional(),
  dsse: dsse.optional(),
  ssh: ssh.optional(),
  limits: z
    .array(z.union([id, limit], 'must be the name of a limit, or a mapping with `max`, `per` and `by`'))
    .min(1)
    .max(16)
    .optional()
    .describe(
      'Rate limits and budgets, each inline or a name from the top-level `limits`. All must have capacity, and they are charged together.',
    ),
  guards: z
    .array(guard)
    .min(1)
    .max(8)
    .optional()
    .describe('Checks against signing history, for replay protection. Only for typed signing.'),
  quorum: quorum.optional(),
  alternatives: z
    .array(id)
    .min(1)
    .optional()
    .describe(
      "The ids of allow rules that may serve this rule's requests without its quorum, limits, guards or windows. A rule of the platform may name a tenant's rule.",
    ),
  emergency: z
    .literal(true)
    .optional()
    .describe(
      'Makes an allow rule match only requests for emergency access that give a reason. It is tried last and needs no quorum. Each use is notified and reported.',
    ),
  'except-emergency': z
    .literal(true)
    .optional()
    .describe('Lets rules with `emergency: true` override this deny rule.'),
  mode: z
    .enum(['enforce', 'observe'])
    .default('enforce')
    .describe(
      '`observe` makes the rule a dry run: its failed terms are audited. Beside an enforced rule it allows nothing, and alone it enforces only constraints on content. Requires `until` and forbids wildcards.',
    ),
  until: instant
    .optional()
    .describe('The end of the dry run (RFC 3339), at most 14 days away. The rule is enforced from then on.'),
  owner,
  description,
});
