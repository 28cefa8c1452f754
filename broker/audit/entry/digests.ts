/** Lists a caller's digests, so that a search for a stolen X.509-SVID also finds credentials issued for it. */

import type { EntryDraft } from './entry.ts';

/** Returns `credential`, then the digest of each piece of evidence, including a delegating subject's token. */
export function digestsOf({ credential, attested }: Pick<EntryDraft, 'credential' | 'attested'>): string[] {
  const { evidence = [], onBehalfOf } = (attested ?? {}) as {
    readonly evidence?: readonly { readonly digest?: string }[];
    readonly onBehalfOf?: { readonly evidence?: { readonly digest?: string } };
  };
  const all = [credential, ...evidence.map(({ digest }) => digest), onBehalfOf?.evidence?.digest];
  return all.filter((digest) => digest !== undefined);
}
