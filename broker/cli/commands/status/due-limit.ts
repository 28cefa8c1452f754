/** Reports that the broker's list of due certificates has reached its limit. */

import type { GetStatusResponse__Output as Status } from '../../../proto/gen/lastmile/v1/GetStatusResponse.ts';
import type { CliContext } from '../../shared/context.ts';

/** Brokers up to 0.6.0 cut each kind at this length, and do not say whether there were more. */
const MAX_DUE_OF_A_KIND = 1000;

export function omitFurtherDue(context: CliContext, { certificates }: Status): void {
  const advice = 'replace or dismiss these to see them';
  if (certificates?.omitted) {
    context.omit?.({ what: 'less urgent certificates to replace', count: certificates.omitted, advice });
    return;
  }
  for (const kind of ['client', 'renewal']) {
    const listed = certificates?.due.filter((one) => one.kind === kind) ?? [];
    if (listed.length < MAX_DUE_OF_A_KIND) continue;
    context.omit?.({
      what: `any due ${kind} certificates after the first ${listed.length}`,
      advice,
    });
  }
}
