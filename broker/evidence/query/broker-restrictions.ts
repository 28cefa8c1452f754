/** Asks a running broker which restrictions it enforces. */

import { MAX_RESTRICTIONS, type Restriction, type RestrictionCheck } from '../../audit/query/restrictions.ts';
import type { ControlClient } from '../../client/control-client.ts';
import { LastmileError } from '../../client/transport/errors.ts';

type Client = Pick<ControlClient, 'audit'>;

export function restrictionCheck(client: Client): RestrictionCheck {
  return async (restrictions) => {
    try {
      return await inBatches(client, restrictions);
    } catch (error) {
      if (error instanceof LastmileError) return undefined;
      throw error;
    }
  };
}

/** Returns undefined unless the broker answers for every restriction. */
async function inBatches(client: Client, all: readonly Restriction[]): Promise<boolean[] | undefined> {
  const answers: boolean[] = [];
  while (answers.length < all.length) {
    const batch = all.slice(answers.length, answers.length + MAX_RESTRICTIONS);
    const restrictions = batch.map(({ kind, subject }) => ({ kind, subject }));
    const { enforced } = await client.audit('Query', { filter: { noneOf: [{}] }, limit: 1, restrictions });
    if (enforced.length !== batch.length) return undefined;
    answers.push(...enforced);
  }
  return answers;
}
