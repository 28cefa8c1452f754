/** Distinguishes a person whom the policy does not name, such as a login or a former employee, from a mistyped ID. */

import type { Person } from '../../../policy/review/people.ts';
import type { LogQueries } from '../../audit/query/queries.ts';
import { isLogged } from '../query/known-names.ts';
import { isDenial } from '../shared/denied-request.ts';

/** True if an audit entry has one of the person's own IDs as its caller. False if the log may not be read. */
export async function hasActed(log: LogQueries, { ownIds }: Person): Promise<boolean> {
  try {
    for (const id of ownIds) if (await isLogged(log, 'workload', id)) return true;
    return false;
  } catch (error) {
    if (isDenial(error)) return false;
    throw error;
  }
}
