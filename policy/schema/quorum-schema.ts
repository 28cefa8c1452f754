/** Defines the schemas of `approvers`, `groups`, `quorum`, `lifecycle` and `governance`. */

import { z } from 'zod';
import { methodsWith } from '../../broker/base/methods.ts';
import { APPROVAL_METHODS } from '../quorum.ts';
import { duration, id, keyPatterns, workloadPatterns } from './schema-parts.ts';

/** As `spiffeId` or `bind`, this says that the author left the field empty on purpose. */
export const NONE = 'none';

export const MAX_APPROVERS = 1024;
const MAX_GROUPS = 256;
/** The most votes that an audit entry can cite. An approval that cannot be audited would stop the broker's startup. */
export const MAX_APPROVALS = 64;
/** The most group names in one quorum. They must fit in the approval request and its audit entries. */
export const MAX_QUORUM_GROUPS = 32;
const MAX_PARTS = 8;
const MAX_BRANCHES = 8;

export const LIFECYCLE_METHODS = methodsWith('approval');
export type LifecycleMethod = (typeof LIFECYCLE_METHODS)[number];

const approverKey = z
  .strictObject({
    method: z.enum(APPROVAL_METHODS).describe('The signature format: SSH signatures, JWS or passkeys.'),
    publicKey: z
      .string()
      .min(1)
      .max(4096)
      .describe(
        'The public key: an authorized_keys line for `sshsig`, a quoted JSON JWK for `jws`, or a base64url COSE key for `webauthn`.',
      ),
    credentialId: z
      .string()
      .min(1)
      .max(1400)
      .optional()
      .describe("The passkey's credential id in base64url. Required for `webauthn`."),
  })
  .describe("An approver's public key. Never include a private key.");

const claimName = z.string().regex(/^[!-z~]{1,192}$/, 'must be the name of a claim');

const actorLink = z.strictObject({
  issuer: z.string().min(1).max(128).describe('The name of an issuer in the broker configuration.'),
  claim: claimName.describe('A recorded claim that identifies a person, such as `actor_id`.'),
  value: z.string().min(1).max(256).describe("The approver's value of the claim. Quote a number."),
});

export const approver = z.strictObject({
  id: id.describe(
    'Identifies the approver in the audit log and in approval requests. Choose a name that reveals no personal data.',
  ),
  keys: z
    .array(approverKey)
    .min(1)
    .max(16)
    .describe("The approver's public keys. A signature by any of them counts."),
  spiffeId: z
    .string()
    .min(1)
    .max(2048)
    .optional()
    .describe(
      'The SPIFFE ID with which the approver calls `Approvals`. The approver cannot approve requests from it. `none` says that the person has no SPIFFE ID.',
    ),
  alsoRequestsAs: workloadPatterns
    .optional()
    .describe(
      'Patterns for other SPIFFE IDs of the same person. The approver cannot approve requests from them.',
    ),
  alsoActsAs: z
    .array(actorLink)
    .min(1)
    .max(16)
    .optional()
    .describe(
      "The same person's accounts at token issuers. The approver's vote does not count for a run that such an account started.",
    ),
  description: z.string().max(1024).optional().describe('A free-text description.'),
});

export const groups = z
  .record(id, z.array(id).min(1).max(MAX_APPROVERS).describe('The ids of the members, from `approvers`.'))
  .refine((named) => Object.keys(named).length <= MAX_GROUPS, `has more than ${MAX_GROUPS} entries`);

const approvalCount = z
  .number()
  .int()
  .min(1)
  .max(MAX_APPROVALS)
  .describe('The number of distinct approvers required, from 1 to 64. There is no default.');
const of = z
  .union([id, z.array(id).min(1).max(MAX_QUORUM_GROUPS)], {
    error: 'must be the name of a group, or a list of names',
  })
  .describe('A group or a list of groups. Any member can approve, and each person counts once.');
/** The loader requires either `approvals` and `of`, or `all`. */
const branch = {
  approvals: approvalCount
    .optional()
    .describe('The number of distinct approvers required, from 1 to 64. Required without `all` or `any`.'),
  of: of
    .optional()
    .describe(
      'A group or a list of groups. Any member can approve, and each person counts once. Required without `all` or `any`.',
    ),
  all: z
    .array(z.strictObject({ approvals: approvalCount, of }))
    .min(1)
    .max(MAX_PARTS)
    .optional()
    .describe(
      'Replaces `approvals` and `of` with several parts that must all be met. One person fills one seat, whichever groups they belong to.',
    ),
};
const seats = {
  ...branch,
  any: z
    .array(z.strictObject(branch))
    .min(1)
    .max(MAX_BRANCHES)
    .optional()
    .describe(
      'Replaces `approvals`, `of` and `all` with several branches, of which one must be met. An approver of any branch can reject. It does not nest.',
    ),
};
const wait = duration
  .optional()
  .describe(
    'A waiting period that starts when the quorum is met, and in which any approver can still reject. Whole seconds, and shorter than `within`.',
  );
const methods = z
  .array(z.enum(APPROVAL_METHODS))
  .min(1)
  .max(APPROVAL_METHODS.length)
  .optional()
  .describe(
    'The allowed signature formats. Defaults to all. Exclude `webauthn` to avoid trusting the approval page.',
  );
const within = duration.describe(
  'The time allowed from the request until it is approved and used, from `1m` to `30d`.',
);

export const quorum = z
  .strictObject({
    ...seats,
    within,
    wait,
    uses: z
      .number()
      .int()
      .min(1)
      .max(1_000_000)
      .default(1)
      .describe('How many times an approval can be used.'),
    methods,
    blind: z
      .boolean()
      .default(false)
      .describe('Allows requests that contain only a digest. Approvers then see `content not shown`.'),
    presence: z
      .enum(['required', 'none'])
      .default('required')
      .describe(
        '`required` means that FIDO keys and passkeys must assert user presence (UP), and passkeys also user verification (UV).',
      ),
    covers: z
      .enum(['act', 'rule', 'manifest'])
      .default('act')
      .describe(
        '`act` approves exactly this request. `rule` is a standing grant for any request of this workload under the rule, limited by `uses` and `within`. `manifest` approves a checksum list, with one signature for each file (`sign-files`).',
      ),
    bind: z
      .union(
        [z.array(claimName).min(1).max(16), z.literal(NONE)],
        'must be a list of 1 to 16 claims, or `none`',
      )
      .optional()
      .describe(
        'Recorded claims of the requester, such as `[repository, ref, sha, run_id]`. Approvers sign their values, and only requests with the same values can use the approval. `none` lets any CI run use the approval.',
      ),
    emergency: z
      .boolean()
      .default(false)
      .describe(
        'Marks a break-glass rule. It is tried after all other rules, and its use is flagged in the audit log, metrics and webhooks.',
      ),
  })
  .describe('Requires approval before the rule allows a request. Allow rules only.');

export const governance = z
  .strictObject({ ...seats, within, wait, methods })
  .describe(
    "Requires approval for every policy change, so editing the file alone has no effect. The active policy's quorum also governs changes to `governance`.",
  );

export const lifecycleRule = z
  .strictObject({
    id,
    methods: z
      .array(z.enum(LIFECYCLE_METHODS))
      .min(1)
      .max(LIFECYCLE_METHODS.length)
      .describe(
        'The methods that need approval. `Admin.CreateKey` also covers every other method that creates key material, unless a rule names that method.',
      ),
    'except-methods': z
      .array(z.enum(LIFECYCLE_METHODS))
      .min(1)
      .max(LIFECYCLE_METHODS.length)
      .optional()
      .describe(
        'The methods that this rule leaves without approval on purpose. A rule that guards new key material must list each method that no rule of its file guards.',
      ),
    keys: keyPatterns.optional().describe('Key name patterns. Defaults to all keys.'),
    quorum: z.strictObject({ ...seats, within, wait, methods }).describe('The required approvals.'),
    description: z.string().max(1024).optional().describe('A free-text description.'),
  })
  .describe('Requires approval for key management. Only one rule may match a given method and key.');

export type ApproverDocument = z.output<typeof approver>;
export type GovernanceDocument = z.output<typeof governance>;
export type LifecycleDocument = z.output<typeof lifecycleRule>;

/** Returns the value as if `none` had been left out. */
export function unlessNone<T>(value: T | typeof NONE): T | undefined {
  return value === NONE ? undefined : (value as T);
}
