/** Builds the `proves`, `lacks`, `notes` and `does not prove` statements for a verified audit bundle. */

import type { Gap } from '../../../../audit/history/verdict.ts';
import {
  type BundledLog,
  type ProvenBundle,
  possibleUses,
} from '../../../../audit/tlog/bundle/verify-bundle.ts';
import { commandName } from '../../../../base/command-hint.ts';
import { formatEntryCount, withheldStatements } from './withheld.ts';

export interface Statements {
  readonly proves: readonly string[];
  /** Why the bundle is incomplete. */
  readonly lacks: readonly string[];
  /** What is withheld without making it incomplete. */
  readonly notes: readonly string[];
  readonly doesNotProve: readonly string[];
}

const NEEDS_MONITOR = `that the map and time in \`log.heads\` match the rest of the log: ${commandName('audit monitor')} checks that`;

export function statementsOf(
  { logs, origins, to }: ProvenBundle,
  isKeyFromBroker: boolean,
  gaps: readonly Gap[],
  acceptsWithheld: boolean,
): Statements {
  const sum = (count: (log: BundledLog) => number): number => logs.reduce((all, log) => all + count(log), 0);
  const { proves, doesNotProve } = logStatements(logs, isKeyFromBroker);
  const lacks = gaps.map(({ message }) => message);

  if (origins === undefined)
    doesNotProve.push('that there is no other broker: that requires a list of origins and --origins-key');
  else {
    lacks.push(...lacksOfOrigins({ origins, to }));
    if (lacks.length === 0)
      proves.push(`all brokers are included, according to the list of origins issued at ${origins.issued}`);
    if (origins.issued < to) doesNotProve.push(`that no broker was added after ${origins.issued}`);
  }

  const withheld = withheldStatements(logs, acceptsWithheld);
  lacks.push(...withheld.lacks);
  const isAllAttached = logs.every(({ lacking }) => Object.values(lacking).every((count) => count === 0));
  if (isAllAttached && sum((log) => log.inPeriod) > 0) {
    proves.push(
      'every policy text, piece of evidence and runtime manifest that the entries cite is included, unchanged',
    );
  }
  const legacy = sum((log) => log.legacyApproved ?? 0);
  if (legacy > 0) {
    proves.push(
      `the approvals of ${formatEntryCount(legacy)} from an earlier release are validly signed, and match everything that release recorded`,
    );
    doesNotProve.push(
      `the approval details that the earlier release did not record: ${commandName('audit show')} lists them for each entry`,
    );
  }
  const approved = sum((log) => log.approved) - legacy;
  if (approved > 0)
    proves.push(
      `the approvals of ${formatEntryCount(approved)} cover their operations, and are signed by enrolled approvers`,
    );
  const askedElsewhere = sum((log) => log.askedElsewhere ?? 0);
  if (askedElsewhere > 0)
    doesNotProve.push(
      `that the other brokers at which the approvals of ${formatEntryCount(askedElsewhere)} were requested belong to the same cluster`,
    );

  doesNotProve.push(
    NEEDS_MONITOR,
    "that the broker's clock was correct, or that it evaluated evidence and rules correctly",
    'that no key was used without an entry: a bundle cannot detect broker bypass',
  );
  return { proves, lacks: lacks.map(String), notes: withheld.notes, doesNotProve };
}

export function lacksOfOrigins({ origins, to }: Pick<ProvenBundle, 'origins' | 'to'>): string[] {
  if (origins === undefined) return [];
  const lacks = origins.missing.map((origin) => `the log ${origin}, which the list of origins names`);
  if (origins.expires < to) lacks.push(`a list of origins for the time after ${origins.expires}`);
  return lacks;
}

/** Returns the statements for `audit mine`. */
export function ownStatements(
  { logs }: ProvenBundle,
  isKeyFromBroker: boolean,
  acceptsWithheld: boolean,
): Statements {
  const { proves, doesNotProve } = logStatements(logs, isKeyFromBroker);
  if (logs.some((log) => possibleUses(log) > 0)) {
    doesNotProve.push(
      'that no withheld entry is a key use: uses for another subject are withheld, and entries without `lastUse` lack the proof',
    );
  }
  return {
    proves,
    ...withheldStatements(logs, acceptsWithheld),
    doesNotProve: [...doesNotProve, NEEDS_MONITOR, 'anything about other brokers: name them all in --target'],
  };
}

function logStatements(logs: readonly BundledLog[], isKeyFromBroker: boolean) {
  const proves = logs.map(chainStatement);
  const doesNotProve = isKeyFromBroker
    ? ['that the verifier key is authentic: the broker itself supplied it (give --verifier-key)']
    : [];

  for (const { origin, isWitnessed, cosigners } of logs) {
    if (isWitnessed)
      proves.push(
        `the checkpoint of ${origin} is cosigned by ${cosigners.map(({ name, time }) => `${name} (${time})`).join(', ')}`,
      );
    else
      doesNotProve.push(
        `that the holder of the key of ${origin} has not signed a different history: the log counts as unwitnessed without a --witness-policy quorum`,
      );
  }

  return { proves, doesNotProve };
}

function chainStatement({ origin, from, to, inPeriod, outsidePeriod, withheld }: BundledLog): string {
  const start = from === undefined ? 'its beginning' : `entry ${from.leafIndex} (${from.time})`;
  const all = formatEntryCount(inPeriod + outsidePeriod + withheld);
  return `${origin} has exactly ${all} of this subject between ${start} and entry ${to.leafIndex} (${to.time})${outsidePeriod === 0 ? '' : `, ${outsidePeriod} of them outside the period`}`;
}
