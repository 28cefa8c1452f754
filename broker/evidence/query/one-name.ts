/** Says that a filter on one name is not a person's whole activity. It reads no policy, so it reveals no link. */

import type { Filter } from '../../audit/query/filter.ts';
import { lastmileLine } from '../../base/command-hint.ts';
import { advice, mention, suggest, type Text } from '../../common/advice.ts';

/**
 * Returns undefined unless the filter names a caller or an approver.
 * @param isScoped true if the reader's role has a scope, and so may not use `--person`
 */
export function oneNameNote(filter: Filter, isScoped: boolean): Text | undefined {
  const named = namedIn(filter);
  if (named === undefined) return undefined;
  const [name, omitted] = named;
  if (isScoped) {
    return advice`${omitted}; ${mention('audit query --person')} includes those, but needs a role without a scope`;
  }
  return advice`${omitted}; to include those, run ${suggest(lastmileLine`audit query --person ${name}`)}`;
}

function namedIn(filter: Filter): [name: string, omitted: string] | undefined {
  const callers = valuesIn(filter.workload);
  const [approver] = [...valuesIn(filter.approver), ...callers.filter((one) => one.startsWith('approver/'))];
  if (approver !== undefined) return [approver, "this omits the approver's requests under their SPIFFE IDs"];
  const [id] = [...callers, ...valuesIn(filter.onBehalfOf)].filter((one) => one.startsWith('spiffe://'));
  if (id === undefined) return undefined;
  const omitted = 'for a person, this omits their votes and their other names';
  return [id.includes('*') ? 'NAME' : id, omitted];
}

function valuesIn(condition: Filter['workload']): string[] {
  return [condition ?? []].flat().map(String);
}
