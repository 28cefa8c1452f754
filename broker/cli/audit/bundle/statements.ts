/** Builds the `proves`, `lacks` and `does not prove` statements for a verified audit bundle. */

import type { Gap } from '../../../audit/query/completeness.ts';
import type { BundledLog, ProvenBundle } from '../../../audit/tlog/bundle/verify-bundle.ts';
import { commandName } from '../../../common/command-hint.ts';

export interface Statements {
  readonly proves: readonly string[];
  readonly lacks: readonly string[];
  readonly doesNotProve: readonly string[];
}

const ATTACHMENTS = [
  ['policy', 'the policy text'],
  ['evidence', 'the evidence'],
  ['approval', 'the whole approval'],
  ['software', 'the software generation'],
] as const;

const NEEDS_MONITOR = `that \`log.heads\` agrees with the rest of the log, in its map and its time: ${commandName('audit monitor')} checks that`;

export const entriesInWords = (count: number): string => `${count} ${count === 1 ? 'entry' : 'entries'}`;

export function statementsOf(
  { logs, origins, to }: ProvenBundle,
  isKeyFromBroker: boolean,
  gaps: readonly Gap[],
): Statements {
  const sum = (count: (log: BundledLog) => number): number => logs.reduce((all, log) => all + count(log), 0);
  const { proves, doesNotProve } = logStatements(logs, isKeyFromBroker);
  const lacks = gaps.map(({ message }) => message);

  if (origins === undefined)
    doesNotProve.push('that there is no other broker: that takes a list of origins and --origins-key');
  else {
    lacks.push(...origins.missing.map((origin) => `the log ${origin}, which the list of origins names`));
    if (origins.expires < to) lacks.push(`a list of origins for the time after ${origins.expires}`);
    if (lacks.length === 0) proves.push(`these are all brokers, by the list of origins of ${origins.issued}`);
    if (origins.issued < to) doesNotProve.push(`that no broker was added after ${origins.issued}`);
  }

  const withheld = sum((log) => log.withheld);
  if (withheld > 0) lacks.push(`the content of ${entriesInWords(withheld)}: only their number is proven`);
  const unattached = ATTACHMENTS.flatMap(([what, words]) => {
    const count = sum(({ lacking }) => lacking[what]);
    return count === 0 ? [] : `${words} of ${entriesInWords(count)}`;
  });
  lacks.push(...unattached);
  if (unattached.length === 0 && sum((log) => log.inPeriod) > 0)
    proves.push(
      'every policy text, piece of evidence and software generation that the entries name is here, unchanged',
    );
  const legacy = sum((log) => log.legacyApproved ?? 0);
  if (legacy > 0) {
    proves.push(
      `the approvals of ${entriesInWords(legacy)} of an earlier release are validly signed, and match all that it recorded`,
    );
    doesNotProve.push(
      `what that release did not record about those approvals: ${commandName('audit show')} lists it for each entry`,
    );
  }
  const approved = sum((log) => log.approved) - legacy;
  if (approved > 0)
    proves.push(
      `the approvals of ${entriesInWords(approved)} cover what was done, and are signed by people who were enrolled`,
    );
  const askedElsewhere = sum((log) => log.askedElsewhere ?? 0);
  if (askedElsewhere > 0)
    doesNotProve.push(
      `that the other brokers at which the approvals of ${entriesInWords(askedElsewhere)} were asked for are of the same cluster`,
    );

  doesNotProve.push(
    NEEDS_MONITOR,
    "that the broker's clock was right, or that it judged evidence and rules correctly",
    'that no key was used without an entry; uses around the broker: not observable in a bundle',
  );
  return { proves, lacks, doesNotProve };
}

/** Returns the statements for `audit mine`, whose bundle covers one broker and has no attachments. */
export function ownStatements({ logs }: ProvenBundle, isKeyFromBroker: boolean): Omit<Statements, 'lacks'> {
  const { proves, doesNotProve } = logStatements(logs, isKeyFromBroker);
  if (logs.some(({ withheld }) => withheld > 0))
    doesNotProve.push(
      'that a withheld entry is no use of a key: one for another subject, or after a failed attempt, is withheld too',
    );
  return {
    proves,
    doesNotProve: [...doesNotProve, NEEDS_MONITOR, 'what was done at other brokers: ask each with --target'],
  };
}

function logStatements(logs: readonly BundledLog[], isKeyFromBroker: boolean) {
  const proves = logs.map(chainStatement);
  const doesNotProve = isKeyFromBroker
    ? ["that the key is the log's: the broker itself named it (give --verifier-key)"]
    : [];

  for (const { origin, isWitnessed, cosigners } of logs) {
    if (isWitnessed)
      proves.push(
        `the checkpoint of ${origin} is cosigned by ${cosigners.map(({ name, time }) => `${name} (${time})`).join(', ')}`,
      );
    else
      doesNotProve.push(
        `anything against the holder of the key of ${origin}, who could have signed another log: it counts as unwitnessed without a quorum of --witness-policy`,
      );
  }

  return { proves, doesNotProve };
}

function chainStatement({ origin, from, to, inPeriod, outsidePeriod, withheld }: BundledLog): string {
  const start = from === undefined ? 'its beginning' : `entry ${from.leafIndex} (${from.time})`;
  const all = entriesInWords(inPeriod + outsidePeriod + withheld);
  return `${origin} has exactly ${all} of this subject between ${start} and entry ${to.leafIndex} (${to.time})${outsidePeriod === 0 ? '' : `, ${outsidePeriod} of them outside the period`}`;
}
