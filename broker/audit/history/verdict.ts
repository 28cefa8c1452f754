/** Defines a gap in the audit history, and decides whether an answer with gaps is complete. */

import { distinctTexts, type Text } from '../../common/advice.ts';
import type { Acceptance, LogInterval } from '../query/queries.ts';

export interface Gap {
  /** `unread` comes from a command that could not read one of its sources, such as a former member's log. */
  readonly cause: 'pruned' | 'restored' | 'lost' | 'unread';
  readonly message: Text;
  /** Set if a wider role would close the gap. */
  readonly isDenied?: true;
  /** The time that is missing. Absent if the gap cannot be accepted, as for an unread broker. */
  readonly interval?: LogInterval;
  /** Set if an administrator accepted all of the gap that lies in the period. A listing then exits 0; a negative conclusion does not. */
  readonly accepted?: Acceptance;
}

/** A `listing` only shows its matches. An `absence` concludes from a lack of matches: "none", "unused", "contained". */
type Claim = 'listing' | 'absence';

interface Verdict {
  readonly status: 'complete' | 'accepted' | 'incomplete';
  /** The gaps that make the answer incomplete. */
  readonly blocking: readonly Gap[];
  /** The accepted gaps that the answer only has to mention. */
  readonly noted: readonly Gap[];
}

/** Decides for every command, report, console view and check of the broker. An accepted gap never supports an absence. */
export function verdictOf(gaps: readonly Gap[], claim: Claim): Verdict {
  const noted = claim === 'listing' ? gaps.filter(({ accepted }) => accepted !== undefined) : [];
  const blocking = gaps.filter((gap) => !noted.includes(gap));
  if (blocking.length > 0) return { status: 'incomplete', blocking, noted };
  return { status: noted.length > 0 ? 'accepted' : 'complete', blocking, noted };
}

/** An empty listing means "none". */
export function claimOf(found: number): Claim {
  return found === 0 ? 'absence' : 'listing';
}

export function messagesOf(gaps: readonly Gap[]): string[] {
  return textsOf(gaps).map(String);
}

/** Like `messagesOf`, for a renderer: it keeps the commands. */
export function textsOf(gaps: readonly Gap[]): Text[] {
  return distinctTexts(gaps.map(({ message }) => message));
}

export function distinctGaps(gaps: readonly Gap[]): Gap[] {
  return [...Map.groupBy(gaps, ({ message }) => String(message)).values()].flatMap((same) =>
    same.slice(0, 1),
  );
}

export function unreadGaps(messages: readonly Text[] = []): Gap[] {
  return messages.map(unreadGap);
}

export function unreadGap(message: Text): Gap {
  return { cause: 'unread', message };
}

export function deniedGap(message: string): Gap {
  return { cause: 'unread', message, isDenied: true };
}
