/** Reports that the broker's list of due certificates has reached its limit. */

import type { GetStatusResponse__Output as Status } from '../../../proto/gen/lastmile/v1/GetStatusResponse.ts';
import type { CliContext } from '../../shared/context.ts';

export function omitFurtherDue(context: CliContext, { certificates }: Status): void {
  if (!certificates?.omitted) return;
  context.omit?.({
    what: 'less urgent certificates to replace',
    count: certificates.omitted,
    advice: 'replace or dismiss these to see them',
  });
}
