/** Performs one attestation: fetches a challenge, then sends the signed evidence on the same connection. */

import { codec } from '../../proto/codec.ts';
import type { AttestRequest } from '../../proto/gen/lastmile/v1/AttestRequest.ts';
import type { AttestResponse__Output } from '../../proto/gen/lastmile/v1/AttestResponse.ts';
import type { GetChallengeRequest } from '../../proto/gen/lastmile/v1/GetChallengeRequest.ts';
import type { GetChallengeResponse__Output } from '../../proto/gen/lastmile/v1/GetChallengeResponse.ts';
import { attestSigningInput, keyThumbprint, signWithKey } from '../../proto/key-signature.ts';
import type { Channel } from '../transport/channel.ts';
import { isRetryable, LastmileError, Retryable } from '../transport/errors.ts';
import type { EvidenceSource, IdentityOptions } from '../transport/identity-options.ts';
import type { CallContext } from '../transport/retry.ts';
import { fetchJwt, type Jwt } from './evidence.ts';
import { answerChallenge, isHardware } from './hardware.ts';
import { type Statement, statementsToSend } from './statements.ts';

const SERVICE = '/lastmile.v1.Attestation';
const TPM_KEYS = codec<GetChallengeRequest, never>('lastmile.v1.GetChallengeRequest');
const CHALLENGE = codec<never, GetChallengeResponse__Output>('lastmile.v1.GetChallengeResponse');
const REQUEST = codec<AttestRequest, never>('lastmile.v1.AttestRequest');
const RESPONSE = codec<never, AttestResponse__Output>('lastmile.v1.AttestResponse');

export interface PresentedJwt extends Jwt {
  readonly of: 'workload' | 'subject';
}

/** Fetches a fresh JWT from every JWT source in `options`, for the channel's key. */
export function gatherEvidence(
  channel: Channel,
  options: IdentityOptions,
  context: CallContext,
): Promise<PresentedJwt[]> {
  const thumbprint = keyThumbprint(channel.svid.privateKey);
  const all = (of: PresentedJwt['of'], sources: IdentityOptions['evidence'] = []) =>
    [sources]
      .flat()
      .filter((source): source is EvidenceSource => !isHardware(source))
      .map(async (source) => ({ of, ...(await fetchJwt(source, thumbprint, options, context)) }));
  return Promise.all([...all('workload', options.evidence), ...all('subject', options.onBehalfOf)]);
}

/** Fetches a challenge, adds the hardware's evidence for it, and returns the signed Attest request. */
export async function prepareAttest(
  channel: Channel,
  jwts: readonly PresentedJwt[],
  options: IdentityOptions,
  context: CallContext,
  statements: readonly Statement[] = [],
): Promise<{ request: Buffer; ignoredStatements: string[] }> {
  const { privateKey } = channel.svid;
  let statementTypes: readonly string[] = [];
  const getChallenge = async (tpmKeys: Buffer | undefined): Promise<GetChallengeResponse__Output> => {
    const response = await channel.call(
      `${SERVICE}/GetChallenge`,
      tpmKeys ? TPM_KEYS.encode({ tpmKeys }) : Buffer.alloc(0),
      CHALLENGE,
      context,
    );
    statementTypes = response.statementTypes;
    return response;
  };
  const { challenge, hardware } = await answerChallenge(
    getChallenge,
    keyThumbprint(privateKey),
    options,
    context,
  );
  const { contents, ignored } = statementsToSend(statements, statementTypes);
  const request = {
    challenge,
    evidence: [
      ...jwts.filter(({ of }) => of === 'workload'),
      ...hardware,
      ...contents.map((content) => ({ kind: 'statement', content })),
    ],
    ...(options.statementSubject && { statementSubject: options.statementSubject }),
    subjectToken: jwts.find(({ of }) => of === 'subject') ?? null,
    bindToKey: false,
  };
  const keySignature = signWithKey(privateKey, attestSigningInput(request));
  return { request: REQUEST.encode({ ...request, keySignature }), ignoredStatements: ignored };
}

/** Returns a credential that is bound to the channel's certificate. */
export async function attest(
  channel: Channel,
  request: Buffer,
  context: CallContext,
): Promise<{ credential: string; expiresInMs: number; ignoredStatements: string[] }> {
  const response = await channel.call(`${SERVICE}/Attest`, request, RESPONSE, context);
  if (/^[!-~]{1,8192}$/.test(response.credential)) return response;
  throw new LastmileError('PROTOCOL_MISMATCH', 'the Attest response has no credential', {
    code: 'INTERNAL',
    performed: 'no',
  });
}

const TRANSIENT_REASONS: readonly string[] = [
  'DEADLINE_EXCEEDED',
  'CANCELLED',
  'EVIDENCE_CHALLENGE_INVALID',
  'EVIDENCE_UNVERIFIABLE',
];

/** Converts an attestation failure into the waiting call's error. That call was never sent, so `performed` is `no`. */
export function toCallError(cause: unknown): LastmileError {
  if (!(cause instanceof LastmileError))
    return new LastmileError('INTERNAL', `cannot attest: ${String(cause)}`, {
      code: 'INTERNAL',
      performed: 'no',
      cause,
    });
  const { reason, message, code, metadata } = cause;
  const error = new LastmileError(reason, message, { code, metadata, performed: 'no', cause });
  return TRANSIENT_REASONS.includes(reason) || isRetryable(cause, true) ? new Retryable(error) : error;
}
