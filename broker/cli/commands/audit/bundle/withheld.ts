/** Reports what an audit bundle withholds, and defines the option that accepts it. */

import {
  type BundledLog,
  type ProvenBundle,
  possibleUses,
  withholdsActivity,
} from '../../../../audit/tlog/bundle/verify-bundle.ts';
import { CliError, EXIT } from '../../../../common/errors/cli-error.ts';
import type { FlagsOf } from '../../../shared/options.ts';

export const ACCEPT_WITHHELD = {
  '--accept-withheld': 'report withheld key uses, evidence and approvals as notes, instead of exiting with 5',
} as const;

export type WithheldFlags = FlagsOf<typeof ACCEPT_WITHHELD>;

export const formatEntryCount = (count: number): string => `${count} ${count === 1 ? 'entry' : 'entries'}`;

/** Each statement names what is withheld, and what the verifier could therefore not check. */
export function withheldStatements(
  logs: readonly BundledLog[],
  acceptsWithheld: boolean,
): { readonly lacks: readonly string[]; readonly notes: readonly string[] } {
  const statement = (what: string, countOf: (log: BundledLog) => number, consequence: string): string[] => {
    const count = logs.reduce((sum, log) => sum + countOf(log), 0);
    return count === 0 ? [] : [`${what} of ${formatEntryCount(count)}${consequence}`];
  };
  const activity = [
    ...statement('the content', possibleUses, ': only their number is proven, and they may include key uses'),
    ...statement('the evidence', (log) => log.lacking.evidence, ': it was not compared with its digest'),
    ...statement('the complete approval', (log) => log.lacking.approval, ': who approved was not checked'),
  ];
  const notes = [
    ...statement(
      'the content',
      (log) => log.withheldNonUses ?? 0,
      " is withheld, as for denials in a workload's own trail: the log proves that no key use is among them",
    ),
    ...statement(
      'the votes',
      (log) => log.approvedWithoutPolicy ?? 0,
      ' are validly signed and cover the use, but who was enrolled was not checked: that needs the policy text',
    ),
    ...statement(
      'the policy text',
      (log) => log.lacking.policy,
      ' is withheld: the bundle names the rules, but cannot show what they allowed',
    ),
    ...statement(
      'the runtime manifest',
      (log) => log.lacking.software,
      ' is withheld: the bundle cannot show which software and configuration the broker ran',
    ),
  ];
  if (!acceptsWithheld) return { lacks: activity, notes };
  return { lacks: [], notes: [...activity.map((text) => `accepted without ${text}`), ...notes] };
}

/** Call this after printing the report. @throws CliError with exit code 5 if the bundle is incomplete */
export function requireCompleteBundle(
  { verdict, logs, origins, to }: ProvenBundle,
  { acceptWithheld = false }: WithheldFlags,
): void {
  if (verdict === 'sound') return;
  const advice: string[] = [];
  if (origins !== undefined && (origins.missing.length > 0 || origins.expires < to)) {
    advice.push('export it from every broker, with a list of origins that covers the period');
  }
  if (!acceptWithheld && logs.some(withholdsActivity)) {
    advice.push(
      'add --accept-withheld to accept it without the withheld parts, or ask an auditor to verify those',
    );
  }
  if (!acceptWithheld && logs.some((log) => possibleUses(log) > 0 || log.lacking.evidence > 0)) {
    advice.push(
      'a role that is scoped to this workload can export its entries and evidence with Audit.Export and Audit.GetEvidence',
    );
  }
  throw new CliError(EXIT.incomplete, 'the bundle is incomplete; its contents are valid', {
    advice,
  });
}
