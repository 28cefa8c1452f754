/** Binds each bearer token to the first key that shows it. */

import { hash } from 'node:crypto';
import { Failure } from '../../failure/failure.ts';
import { groupCommit } from '../../files/group-commit.ts';
import type { BearerClaim, BearerStore, Bound } from '../../state/identity/bearer-rows.ts';
import type { Appraisal } from '../attest/appraiser.ts';

/** All bearer tokens among `appraisals`, or none; durable when it resolves. @throws Failure EVIDENCE_REPLAYED, AUDIT_UNAVAILABLE */
export type Bind = (
  appraisals: readonly Appraisal[],
  workload: string,
  jkt: string,
) => Promise<Exclude<Bound, { refused: object }>>;

export function bindingsIn(store: BearerStore, now: () => number): Bind {
  const bind = groupCommit((all: readonly (readonly BearerClaim[])[]) => store.bind(all, now()));
  return async (appraisals, workload, jkt) => {
    const claims = appraisals
      .filter(({ evidence }) => evidence.isBearer)
      .map(({ evidence: { digest, issuer }, expiresAt, rebind }) => ({
        digest,
        // The SPIFFE ID too: a subject's token stays with one actor, even where two have the same key.
        holder: hash('sha256', `${jkt} ${workload}`, 'base64url'),
        pod: rebind === undefined ? '' : `${issuer} ${rebind.podUid}`,
        at: Math.floor(now()),
        expires: Math.ceil(expiresAt),
        rebindsPerHour: rebind?.maxPerHour ?? 0,
      }));
    if (claims.length === 0) return { rows: [], moved: [] };
    const bound = await bind(claims).catch((cause: unknown) => {
      throw new Failure('AUDIT_UNAVAILABLE', 'the state cannot be written, so no bearer token is bound', {
        cause,
      });
    });
    if (!('refused' in bound)) return bound;
    const { digest, rebindsPerHour } = bound.refused;
    const more =
      rebindsPerHour === 0 ? '' : `, and its pod has used up \`rebinds_per_hour\` (${rebindsPerHour})`;
    throw new Failure('EVIDENCE_REPLAYED', `this bearer token is bound to another key or workload${more}`, {
      metadata: { workload, evidence: digest },
    });
  };
}
