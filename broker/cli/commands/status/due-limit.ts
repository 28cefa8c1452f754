/** Reports that the broker's list of due certificates has reached its limit. */

import type { GetStatusResponse__Output as Status } from '../../../proto/gen/lastmile/v1/GetStatusResponse.ts';
import { MAX_DUE_OF_A_KIND } from '../../../proto/list-limits.ts';
import type { CliContext } from '../../shared/context.ts';

/** The broker does not say whether a full list was longer. */
export function omitFurtherDue(context: CliContext, { certificates }: Status): void {
  for (const kind of ['client', 'renewal']) {
    const listed = certificates?.due.filter((one) => one.kind === kind) ?? [];
    if (listed.length < MAX_DUE_OF_A_KIND) continue;
    context.omit?.({
      what: `any due ${kind} certificates after the first ${listed.length}`,
      advice: 'replace or dismiss these to see them',
    });
  }
}
