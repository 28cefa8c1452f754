/** By which digests an entry is found. Whoever has stolen an X.509-SVID must not vanish from a search for it by attesting. */

import type { EntryDraft } from './entry.ts';

/** `credential`, then the `digest` of each piece of evidence that it rests on, a subject's token included. */
export function digestsOf({ credential, attested }: Pick<EntryDraft, 'credential' | 'attested'>): string[] {
  const { evidence = [], onBehalfOf } = (attested ?? {}) as {
    readonly evidence?: readonly { readonly digest?: string }[];
    readonly onBehalfOf?: { readonly evidence?: { readonly digest?: string } };
  };
  const all = [credential, ...evidence.map(({ digest }) => digest), onBehalfOf?.evidence?.digest];
  return all.filter((digest) => digest !== undefined);
}
