/** Finds an incident's reference in the reasons of commands and in the context of requests. */

import { History } from '../../audit/history/history.ts';
import { messagesOf } from '../../audit/history/verdict.ts';
import type { Filter } from '../../audit/query/filter.ts';
import { lastmile } from '../../base/command-hint.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { checkSources } from '../../incident/impact/sources.ts';
import { type EmergencyUse, emergencyUsesOf } from './emergency-uses.ts';
import { countsOf, type Logs } from './log-records.ts';

type Claim = Awaited<ReturnType<typeof claimsOf>>[number];

/** Matches the reference as a whole word, in any case. A final `…` marks a truncated reason, and so a partial word. */
export function wordMatcher(reference: string): (text: string) => boolean {
  const literal = RegExp.escape(reference);
  const word = new RegExp(`(?<![\\p{L}\\p{N}_]|\\d[-.])${literal}(?![\\p{L}\\p{N}_]|[-.]\\d|…$)`, 'iu');
  return (text) => word.test(text);
}

/** Returns the requests whose unverified context names the reference, and the emergency uses among them. */
export async function requestsNaming(logs: Logs, reference: string) {
  const claims = await claimsOf(logs, reference);
  const mentions = wordMatcher(reference);
  const candidates = claims.length > 0 ? await emergencyUsesOf(logs, mayName(reference)) : [];
  const emergencyUses: EmergencyUse[] = candidates.filter(({ reason, ticket }) =>
    [reason, ticket].some(mentions),
  );
  return { claims, emergencyUses };
}

async function claimsOf(logs: Logs, reference: string) {
  const rows = await countsOf(logs, mayName(reference), 'workload', 'contextTicket', 'contextReason');
  return rows.flatMap(({ workload, contextTicket, contextReason, count, origin, lastLeaf: leaf }) => {
    const texts = [contextTicket, contextReason].filter(Boolean);
    return texts.some(wordMatcher(reference))
      ? { workload, text: texts.join(': '), count, origin, leaf }
      : [];
  });
}

/** The index compares letter case, so this tries the usual spellings. */
function mayName(reference: string): Filter {
  const lower = reference.toLowerCase();
  const capitalised = lower.charAt(0).toUpperCase() + lower.slice(1);
  const spellings = new Set([reference, reference.toUpperCase(), lower, capitalised]);
  const patterns = [...spellings].map((text) => `*${text}*`);
  return { anyOf: [{ contextTicket: patterns }, { contextReason: patterns }] };
}

/** Returns the error for a reference that no command and no emergency use has. */
export async function unknownReference(
  logs: Logs,
  reference: string,
  claims: readonly Claim[],
): Promise<CliError> {
  const message = `no command in the audit log has \`${reference}\` in its reason`;
  const pattern = `*${reference}*`;
  const requests = claims.reduce((sum, { count }) => sum + count, 0);
  const pointer = `${requests} ${requests === 1 ? 'request names' : 'requests name'} it, without emergency access: see ${lastmile`audit query --context-reason ${pattern}`} and ${lastmile`audit query --ticket ${pattern}`}`;
  const gaps = await unsearched(logs);
  if (gaps.length > 0) {
    return new CliError(EXIT.incomplete, `${message}, but the search is incomplete: ${gaps.join('; ')}`, {
      ...(requests > 0 && { advice: pointer }),
    });
  }
  if (requests > 0) return new CliError(EXIT.failed, message, { advice: pointer });
  return new CliError(EXIT.failed, message, {
    advice: `check the spelling: the reference must be a whole word in the --reason of a command, as in ${lastmile`freeze workload ID --reason ${reference}`}`,
  });
}

async function unsearched(logs: Logs) {
  const missing = messagesOf(await new History(logs).gaps({ about: 'report' }));
  if (missing.length > 0) return missing;
  const { gaps, doubts } = await checkSources(logs, {});
  return [...gaps, ...doubts];
}
