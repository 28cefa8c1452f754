/** Check 2 for operators: while the policy asks for it, no change of a key or of the policy goes without approval. */

import type { Model } from './model.ts';
import type { CommandResult } from './outcome.ts';
import { GOVERNED_KEYS } from './terms.ts';

const KEY = `(?:${GOVERNED_KEYS.join('|')})`;

/** The commands that each part of the policy governs. */
const GOVERNED = {
  lifecycle: new RegExp(
    `^keys (?:(?:rotate|prepare|activate|resume|destroy) ${KEY}|min-decrypt-version \\S+ --lower)`,
  ),
  governance: /^(?:policy activate|policy apply|tenants apply|cluster add|audit accept-gap) /,
};

/** Call this before recording the command's effects, because the previous policy governs a change of the policy. */
export function checkApproval(model: Model, host: string, result: CommandResult): void {
  const { line, code, answer } = result;
  const content = contentOf(result);
  for (const id of awaitedApprovals(result)) model.approvals.opened(id, 'operator', content);
  if (line.startsWith('policy propose') && answer?.approval)
    model.approvals.opened(answer.approval, 'operator', content);
  if (line.startsWith('client remove') && answer?.proposal?.approval)
    model.approvals.opened(answer.proposal.approval, 'operator', `activate ${answer.proposal.policyHash}`);
  if (code !== 0 || answer?.changed === false) return;
  // Choosing the policy that may already be active changes nothing.
  if (model.restrictions.stateOf(content) !== 'lifted') return;
  for (const [part, pattern] of Object.entries(GOVERNED)) {
    if (!pattern.test(line) || !model.restrictions.appliesAt(`require ${part}`, host)) continue;
    model.approvals.spend('operator', content, { order: ++model.order, host });
  }
}

/** Returns the IDs of the approvals that a change asks for. One with several keys can ask for several. */
export function awaitedApprovals({ line, code, printed }: CommandResult): string[] {
  if (code !== 1 || !line.includes('--reason') || line.startsWith('approvals')) return [];
  return [...new Set(printed.match(/(?<="approval": "|approval )[0-9a-f]{32}/g))];
}

/** What approvers sign: a policy's hash, or a command with its options. */
function contentOf({ line, answer }: CommandResult): string {
  if (line.startsWith('policy propose')) return `activate ${answer?.policyHash}`;
  const [, hash] = /^policy (?:activate --hash|apply) (sha256:\w+)/.exec(line) ?? [];
  return hash === undefined ? line.replace(/ --reason \S+/, '') : `activate ${hash}`;
}
