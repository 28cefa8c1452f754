/** Fetches a workload's own trail through the real handler, and hides parts of it as a forger would. */

import { buffer } from 'node:stream/consumers';
import { ownTrailHandler } from '../../../broker/api/workload/own-trail.ts';
import type { Sequencer } from '../../../broker/audit/sequencer.ts';
import { leafHash } from '../../../broker/audit/tlog/hash.ts';
import { fetchBundle } from '../../../broker/cli/commands/audit/bundle/fetch.ts';
import { codec } from '../../../broker/proto/codec.ts';
import { callerOf, callFor } from '../key-use/key-use-fixture.ts';
import { linesOf, sealed } from './tampered-bundle.ts';

/** `kept` has the evidence, by digest. */
export async function ownTrail(
  log: Sequencer,
  subject: string,
  period: { readonly from: string; readonly to?: string },
  kept: ReadonlyMap<string, Uint8Array> = new Map(),
): Promise<Buffer> {
  const handler = ownTrailHandler({
    callerValidator: { identify: async () => undefined },
    admission: () => () => true,
    audit: log,
    evidence: { read: async ({ credential }) => kept.get(credential) },
    exported: () => log,
    verifierKeys: () => [],
  });
  const ask = async (query: object) => {
    const request = codec('lastmile.v1.GetTrailRequest').encode(query);
    return codec('lastmile.v1.GetTrailResponse').decode(await handler(callerOf(subject), callFor(), request));
  };
  return await buffer((await fetchBundle([ask], period)).chunks);
}

/** Replaces these entries with their leaf hashes. */
export function withholding(bundle: Uint8Array, leaves: readonly number[]): Buffer {
  return sealed(
    linesOf(bundle).map((line) => {
      const [, leaf, proof, text] = /^entry (\d+) (\S+) (.*)$/s.exec(line) ?? [];
      if (!leaves.includes(Number(leaf))) return line;
      return `withheld ${leaf} ${proof} ${leafHash(Buffer.from(text, 'latin1')).toBase64()}`;
    }),
  );
}
