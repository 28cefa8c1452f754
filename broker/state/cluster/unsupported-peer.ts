/** Recognises a running member whose release is outside this build's window. */

import { z } from 'zod';
import type { Remedy } from '../../base/remedy.ts';
import { outsideWindow, SKIP_A_RELEASE } from '../../common/telemetry/release-window.ts';
import type { Peer } from './cluster.ts';

const STATUS = z.object({ version: z.string() });

interface UnsupportedPeer {
  readonly origin: string;
  readonly problem: string;
  readonly remedy: Remedy;
}

/** A member of any release reports its status, with its version, before it serves. Until then it releases no result. */
export function unsupportedPeer({ origin, isLive, reports }: Peer): UnsupportedPeer | undefined {
  if (!isLive || reports['status'] === undefined) return undefined;
  const release = outsideWindow(STATUS.safeParse(reports['status']).data?.version);
  if (release === undefined) return undefined;
  const problem = `the running member ${origin} is ${release}, so the older of the two may ignore freezes and cut-offs`;
  const note = 'stop the older member, and upgrade it before it starts again';
  return { origin, problem, remedy: [{ page: SKIP_A_RELEASE, note }] };
}
