/** Binds each bearer token to the first key that presents it. */

import { hash } from 'node:crypto';
import { Failure } from '../../common/errors/failure.ts';
import { groupCommit } from '../../common/fs/group-commit.ts';
import { holdFailure } from '../../state/tables/absence-rows.ts';
import type {
  BearerBindResult,
  BearerClaim,
  BearerRow,
  BearerStore,
} from '../../state/tables/bearer-rows.ts';
import type { Appraisal } from '../verifier/appraiser.ts';

/** Binds all tokens atomically and durably. @throws Failure EVIDENCE_REPLAYED, AUDIT_UNAVAILABLE, STATE_UNAVAILABLE */
export type BindBearerTokens = (
  appraisals: readonly Appraisal[],
  workload: string,
  jkt: string,
) => Promise<Exclude<BearerBindResult, { refused: object }>>;

/** In a cluster (`isShared`), a permanently bound token can be presented again without querying the database. */
export function createBearerBinder(
  store: BearerStore,
  now: () => number,
  isShared = false,
  pruningTime: () => number = now,
): BindBearerTokens {
  const bind = groupCommit((all: readonly (readonly BearerClaim[])[]) => store.bind(all, pruningTime()));
  return async (appraisals, workload, jkt) => {
    const claims = appraisals
      .filter(({ evidence }) => evidence.isBearer)
      .map(({ evidence: { digest, issuer, issuedAt }, expiresAt, rebind }) => ({
        digest,
        // Include the SPIFFE ID so that a subject's token stays with one actor, even if two actors share a key.
        holder: hash('sha256', `${jkt} ${workload}`, 'base64url'),
        pod: rebind === undefined ? '' : `${issuer} ${rebind.podUid}`,
        at: Math.floor(now()),
        expires: Math.ceil(expiresAt),
        rebindsPerHour: rebind?.maxPerHour ?? 0,
        issuedAt,
      }));
    if (claims.length === 0) return { rows: [], moved: [] };
    const known = isShared ? await permanentBindings(store, claims) : undefined;
    if (known !== undefined) return { rows: known, moved: [] };
    const bound = await bind(claims).catch((cause: unknown) => {
      if (cause instanceof Failure) throw cause;
      throw new Failure('AUDIT_UNAVAILABLE', 'the state cannot be written, so no bearer token is bound', {
        because: 'state-unwritable',
        cause,
      });
    });
    if (!('refused' in bound)) return bound;
    if (bound.absent !== undefined) throw holdFailure(bound.absent);
    const { digest, rebindsPerHour } = bound.refused;
    const more =
      rebindsPerHour === 0 ? '' : `, and its pod has used up \`rebinds_per_hour\` (${rebindsPerHour})`;
    throw new Failure('EVIDENCE_REPLAYED', `this bearer token is bound to another key or workload${more}`, {
      metadata: { workload, evidence: digest },
    });
  };
}

/** Returns the rows if all are permanently bound to this holder. They never change, so no replica is stale. */
async function permanentBindings(
  store: BearerStore,
  claims: readonly BearerClaim[],
): Promise<readonly BearerRow[] | undefined> {
  const rows: BearerRow[] = [];
  for (const { digest, holder, rebindsPerHour } of claims) {
    const row = rebindsPerHour === 0 ? await store.last(digest) : undefined;
    if (row?.holder !== holder) return undefined;
    rows.push(row);
  }
  return rows;
}
