/** Reports each activation in which root overrode a quorum, whichever way the policy arrived. */

import type { EntryDraft } from '../../audit/entry/entry.ts';
import type { PolicyLog } from '../policy/activations.ts';

/** `announce` must not reject, because the activation is already audited. */
export function announcingOverrides(
  audit: PolicyLog,
  announce: (leafIndex: number, entry: EntryDraft) => Promise<void>,
): PolicyLog {
  return {
    get failure() {
      return audit.failure;
    },
    get reader() {
      return audit.reader;
    },
    async append(draft) {
      const appended = await audit.append(draft);
      if (draft.operation === 'activate' && draft.detail?.['override'] === true) {
        await announce(appended.leafIndex, draft);
      }
      return appended;
    },
  };
}
