/** Defines the schemas of an identity in audit entries, and in the input of `policy explain` and `policy test`. */

import { z } from 'zod';
import { isHardware } from '../../broker/base/hardware-kinds.ts';
import type { AppraisedEvidence, Attested } from '../names/attested.ts';
import { parseDuration } from '../names/duration.ts';
import { type IdentityFacts, SVID_STRENGTH } from '../names/identity-facts.ts';
import { parseSpiffeId, SpiffeIdError } from '../names/spiffe-id.ts';
import { duration } from './schema-parts.ts';
import { EVIDENCE_KINDS, STRENGTHS } from './vocabulary.ts';

const kind = z.enum(EVIDENCE_KINDS);
const strength = z.enum(STRENGTHS);
const claims = z.record(z.string(), z.string());
const spiffeId = z.string().refine((text) => {
  try {
    return parseSpiffeId(text).segments.length > 0;
  } catch (error) {
    if (error instanceof SpiffeIdError) return false;
    throw error;
  }
}, 'is not a SPIFFE ID with a path');

const recorded = z.object({
  kind: z.enum([...EVIDENCE_KINDS, 'statement']),
  strength,
  claims,
  issuer: z.string(),
  sub: z.string(),
  issuedAt: z.number(),
  isBearer: z.boolean(),
  digest: z.string(),
});

/** The `attested` field of an audit entry. */
export const recordedAttested: z.ZodType<Attested> = z.object({
  evidence: z.array(recorded),
  onBehalfOf: z
    .object({ subject: spiffeId, priorActors: z.array(z.string()), evidence: recorded })
    .optional(),
});

const described = z.strictObject({
  kind: kind.default('oidc'),
  issuer: z
    .string()
    .max(255)
    .optional()
    .describe(
      "The issuer's name. Defaults to the workload's trust domain for an SVID, and to none otherwise.",
    ),
  strength: strength
    .optional()
    .describe(
      'The strength of the evidence. Defaults to `said` for `oidc`, `observed` for an SVID, and `hardware-signed` otherwise.',
    ),
  age: duration.default('0s'),
  bearer: z
    .boolean()
    .optional()
    .describe('Whether the evidence is a bearer token. Defaults to `true` for JWTs.'),
  claims: claims.default({}),
});

export const describedIdentity = z.strictObject({
  evidence: z
    .array(described)
    .min(1)
    .max(5)
    .prefault([{ kind: 'x509-svid' }]),
  statements: z
    .array(described.pick({ age: true, claims: true }).extend({ issuer: z.string(), subject: z.string() }))
    .max(4)
    .optional()
    .describe('Signed statements, each with the name of its source and one subject as `sha256:HEX`.'),
  digest: z.string().optional().describe("`request.digest`. Defaults to the first statement's subject."),
  proof: z.boolean().default(false),
  subject: described.extend({ id: spiffeId }).optional(),
});

/** Converts a described identity to the facts that rules evaluate. `now` is in Unix milliseconds. */
export function describedFacts(
  {
    evidence,
    proof,
    subject,
    statements = [],
    digest = statements[0]?.subject,
  }: z.output<typeof describedIdentity>,
  workload: string,
  now: number,
): IdentityFacts & { readonly digest?: string } {
  const piece = (one: z.output<typeof described>, sub: string): AppraisedEvidence => ({
    kind: one.kind,
    issuer: one.issuer ?? (one.kind.endsWith('-svid') ? (sub.split('/')[2] ?? '') : '(no issuer named)'),
    strength:
      one.strength ??
      (isHardware(one.kind) ? 'hardware-signed' : one.kind === 'oidc' ? 'said' : SVID_STRENGTH),
    issuedAt: now - (parseDuration(one.age) ?? 0),
    isBearer: one.bearer ?? (one.kind === 'oidc' || one.kind === 'jwt-svid'),
    claims: one.claims,
    sub,
    digest: '',
  });
  const stated = statements.flatMap((one, i): AppraisedEvidence[] =>
    one.subject
      .split('+')
      .map((sub) => ({ ...piece({ ...one, kind: 'oidc' }, sub), kind: 'statement', digest: String(i) })),
  );
  return {
    evidence: evidence.map((one) => one.kind),
    attested: {
      evidence: evidence.map((one) => piece(one, workload)).concat(stated),
      onBehalfOf: subject && { subject: subject.id, priorActors: [], evidence: piece(subject, subject.id) },
    },
    isProven: proof,
    ...(digest !== undefined && { digest }),
  };
}
