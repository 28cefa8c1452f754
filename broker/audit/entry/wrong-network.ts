/** Defines the mark on denials that the caller's address explains. Their sender may hold a stolen credential. */

import type { EntryDraft } from './entry.ts';

/**
 * The value of `detail.wrongNetwork`.
 * - `sole-cause`: the policy would have allowed this request from another address.
 * - `outside`: the workload's rules allow nothing from this address.
 */
type WrongNetwork = 'sole-cause' | 'outside';

export function wrongNetworkOf({ detail }: Pick<EntryDraft, 'detail'>): WrongNetwork | undefined {
  const mark = detail?.['wrongNetwork'];
  return mark === 'sole-cause' || mark === 'outside' ? mark : undefined;
}

export function withWrongNetwork(draft: EntryDraft, wrongNetwork: WrongNetwork): EntryDraft {
  return { ...draft, detail: { ...draft.detail, wrongNetwork } };
}
