/** Splits the signed text of a policy request into what an approver reads, for the page and for `approvals show`. */

export interface RequestedGain {
  /** Such as `power over the policy`. */
  readonly rank: string;
  readonly isDangerous: boolean;
  readonly text: string;
}

/** In reading order. Together the members hold every line of the text, except its two headings. */
export interface PolicyRequestText {
  readonly reason: string;
  /** Say that the gains are incomplete, or that the rollout has no stages. */
  readonly alerts: readonly string[];
  /** Most dangerous first. */
  readonly gains: readonly RequestedGain[];
  /** Such as warnings, and the quorums that the change weakens. */
  readonly notes: readonly string[];
  /** The two policies' hashes, and the changed lines. */
  readonly edit: readonly string[];
}

/** `requestLines` in broker/server/policy/proposal.ts writes the text. */
const GAINS_HEADING = 'who gains what, most dangerous first:';
const EDIT_HEADING = 'the edit:';
const REASON = 'reason: ';
const HASH_LINES = 2;
const OPENING_LINE = /^(reason: |incomplete: |may come into force )/;
const MARKED_LINE = /^\[(danger: )?([a-z ]+)\] (.*)$/;

/**
 * Returns undefined for a stored text that has only the changed lines. A value in such a text may contain line breaks,
 * so the first heading counts only if nothing from a policy precedes it.
 */
export function readPolicyRequest(text: string): PolicyRequestText | undefined {
  const lines = text.replace(/\n$/, '').split('\n');
  const gainsAt = lines.findIndex((line, i) => i >= HASH_LINES && !OPENING_LINE.test(line));
  if (lines[gainsAt] !== GAINS_HEADING) return undefined;
  const opening = lines.slice(HASH_LINES, gainsAt);
  // A text that was cut may end before the edit.
  const editAt = lines.includes(EDIT_HEADING) ? lines.indexOf(EDIT_HEADING) : lines.length;
  const summary = lines.slice(gainsAt + 1, editAt);
  const isReason = (line: string): boolean => line.startsWith(REASON);
  const isCaveat = (line: string): boolean => line.startsWith('incomplete: ');
  const reason = opening.filter(isReason).map((line) => line.slice(REASON.length));
  return {
    reason: reason.join('\n'),
    alerts: [...summary.filter(isCaveat), ...opening.filter((line) => !isReason(line))],
    gains: summary.flatMap(gainIn),
    notes: summary.filter((line) => !isCaveat(line) && !MARKED_LINE.test(line)),
    edit: [...lines.slice(0, HASH_LINES), ...lines.slice(editAt + 1)],
  };
}

function gainIn(line: string): RequestedGain[] {
  const [, danger, rank, text] = MARKED_LINE.exec(line) ?? [];
  if (rank === undefined || text === undefined) return [];
  return [{ rank, isDangerous: danger !== undefined, text }];
}
