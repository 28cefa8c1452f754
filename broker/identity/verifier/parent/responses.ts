/** Validates the verifier's responses. It handles untrusted input, so it is trusted only as far as the issuer named. */

import { hash } from 'node:crypto';
import { z } from 'zod';
import { parseSpiffeId } from '../../../../policy/names/spiffe-id.ts';
import { Failure } from '../../../common/errors/failure.ts';
import { REASONS } from '../../../proto/reasons.ts';
import { SUBJECT } from '../../../proto/statements.ts';
import { templatesOverlap } from '../../oidc/id-template.ts';
import type { StatementResponse } from '../../statement/source.ts';
import type { Appraisal } from '../appraiser.ts';
import {
  type Authority,
  fitsRecord,
  type HardwareResponse,
  MAX_JWT_SVID_LIFETIME_MS,
  MAX_RECORDED_BYTES,
  type VerifiedJwt,
  type VerifierRequest,
  type VerifierResponse,
} from '../protocol.ts';

const NAME = z.string().regex(/^\P{C}{1,256}$/u);

const REJECTION = z.object({
  reason: z.enum(REASONS.filter((reason) => reason.startsWith('EVIDENCE_'))),
  message: z.string().regex(/^[ -~]{1,512}$/),
});

const RESPONSE_SCHEMA = z.union([
  z.object({
    signer: z.string(),
    spiffeId: z.string(),
    sub: z.string(),
    claims: z.record(z.string(), z.string()),
    issuedAt: z.int().min(0),
    expiresAt: z.int(),
    isBearer: z.boolean(),
    priorActors: z.array(z.string()).max(3),
  }),
  REJECTION.extend({ holder: z.object({ issuer: NAME, sub: NAME, user: NAME.optional() }).optional() }),
  z.object({
    unknownKeyOf: z.string().regex(/^[a-z0-9._-]{1,255}$/),
    claimedId: z.string().max(2048).optional(),
  }),
]);

export function parseVerifierResponse(payload: Buffer): VerifierResponse {
  const { data } = RESPONSE_SCHEMA.safeParse(JSON.parse(payload.toString()));
  if (data === undefined) throw new Error('sent a malformed response');
  return data;
}

const MEASUREMENT = z.string().regex(/^[!-~]{1,128}$/);

const HARDWARE_RESPONSE_SCHEMA = z.union([
  z.object({ sub: MEASUREMENT, claims: z.record(z.string(), MEASUREMENT) }),
  z.object({ credentialBlob: z.base64().max(2048), encryptedSecret: z.base64().max(2048) }),
  REJECTION,
]);

export function parseHardwareResponse(payload: Buffer): HardwareResponse {
  const { data } = HARDWARE_RESPONSE_SCHEMA.safeParse(JSON.parse(payload.toString()));
  if (data === undefined) throw new Error('sent a malformed response');
  return data;
}

const STATEMENT_RESPONSE_SCHEMA = z.union([
  z.object({
    signer: z.string(),
    payload: z.string(),
    subjects: z.array(z.string().regex(SUBJECT)),
    claims: z.record(z.string(), z.string().regex(/^[^\p{Cc}\p{Cs}]{0,1024}$/u)),
    issuedAt: z.int().min(0),
  }),
  REJECTION,
]);

export function parseStatementResponse(payload: Buffer): StatementResponse {
  const { data } = STATEMENT_RESPONSE_SCHEMA.safeParse(JSON.parse(payload.toString()));
  if (data === undefined) throw new Error('sent a malformed response');
  return data;
}

/** @throws Failure EVIDENCE_INVALID if the claims cannot be audited; Error if they exceed the authority's scope */
export function toAppraisal(
  shown: VerifiedJwt,
  { kind, role, content, now }: VerifierRequest,
  { name, issuer }: Authority,
): Appraisal {
  const { sub, claims, issuedAt, isBearer, expiresAt, priorActors, signer } = shown;
  const spiffeId = parseSpiffeId(shown.spiffeId);
  const isWithinAuthority =
    (issuer === undefined
      ? kind === 'jwt-svid' && role === 'workload' && spiffeId.trustDomain === name
      : kind === 'oidc' &&
        issuer.vouchesFor === `${role}s` &&
        templatesOverlap(issuer.spiffeId, spiffeId.id)) &&
    Object.keys(claims).every((claim) => issuer?.record.includes(claim)) &&
    expiresAt <= now + 60_000 + (issuer?.maxLifetimeMs ?? MAX_JWT_SVID_LIFETIME_MS);
  if (!isWithinAuthority) throw new Error(`the verifier returned a result that ${name} cannot vouch for`);
  // Reject instead of truncating or omitting a claim, because a deny rule may depend on it.
  if (!fitsRecord(shown) || /[\p{Cc}\p{Cs}]/u.test([sub, ...Object.values(claims), ...priorActors].join())) {
    throw new Failure(
      'EVIDENCE_INVALID',
      `the claims to be recorded have control characters, or more than ${MAX_RECORDED_BYTES} bytes`,
    );
  }
  const keptBytes = Buffer.from(content.split('.', 2).join('.'), 'latin1');
  const strength = issuer?.strength ?? 'observed';
  const maxPerHour = issuer?.rebindsPerHour;
  const podUid = claims['pod_uid'];
  return {
    spiffeId,
    evidence: {
      kind,
      strength,
      issuer: name,
      sub,
      claims,
      issuedAt,
      isBearer,
      digest: hash('sha256', keptBytes),
    },
    expiresAt,
    keptBytes,
    rebind: maxPerHour === undefined || podUid === undefined ? undefined : { podUid, maxPerHour },
    priorActors,
    signer,
  };
}
