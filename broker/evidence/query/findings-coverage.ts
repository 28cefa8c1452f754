/** Decides whether a list of findings is complete, for the CLI and the console. */

import type { ListFindingsResponse__Output } from '../../proto/gen/lastmile/v1/ListFindingsResponse.ts';

/** False if a detector reported a problem, or a broker of the cluster was not read. A role's scope does not count. */
export function hasAllFindings({ problems, otherOrigins }: ListFindingsResponse__Output): boolean {
  return problems.length === 0 && otherOrigins.length === 0;
}
