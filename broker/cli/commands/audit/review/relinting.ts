/** Checks a period's typed signatures against a policy, its certificate profiles and linters. */

import { availableParallelism } from 'node:os';
import type { PolicySet } from '../../../../../policy/decision.ts';
import { TYPED_OPERATIONS } from '../../../../../policy/operations.ts';
import { explainRecorded, unjudgedRules } from '../../../../../policy/replay/missing-content.ts';
import { readRecordedEntry } from '../../../../../policy/replay/recorded-entry.ts';
import { explainDenial } from '../../../../../policy/replay/replay-player.ts';
import type { Entry } from '../../../../audit/entry/entry-format.ts';
import { originOf } from '../../../../audit/query/multi-log.ts';
import { allPages, type Coverage, type LogQueries } from '../../../../audit/query/queries.ts';
import { profileViolations } from '../../../../keyuse/certificates/issuance/relint.ts';
import type { Linter } from './linters.ts';

/** A group of signatures with the same workload, key, operation and problem. */
export interface Finding {
  /** The log that has `entries`, if several were read. */
  readonly origin?: string;
  /** `rules`, `profile`, or the name of a linter. */
  readonly by: string;
  readonly what: string;
  readonly workload: string;
  readonly key: string;
  readonly operation: string;
  /** Leaf indexes. */
  readonly entries: number[];
  /** Number of unexpired signatures. `serials` lists the unexpired certificates among them. */
  unexpired: number;
  readonly serials: string[];
}

interface Relinted extends Coverage {
  readonly signatures: number;
  readonly withFindings: number;
  readonly certificates: number;
  readonly linted: number;
  readonly findings: readonly Finding[];
  readonly unchecked: readonly Finding[];
}

interface Standards {
  readonly policy: PolicySet;
  readonly linters: readonly Linter[];
  /** DER by `input.sha256`. */
  readonly files: ReadonlyMap<string, Uint8Array>;
  /** Milliseconds of the Unix epoch. */
  readonly now: number;
}

type Remark = Pick<Finding, 'by' | 'what'>;

const UNRECORDED = 'the entry does not hold the content that the check reads';
const NO_FILE = 'the certificate is not among the files';

/** Includes attempts with an unknown outcome, which the token may have signed. @throws CliError if a linter fails */
export async function relint(
  log: LogQueries,
  period: { readonly since: string; readonly until?: string | undefined },
  standards: Standards,
): Promise<Relinted> {
  const filter = {
    ...period,
    kind: 'key-use',
    decision: 'allow',
    operation: TYPED_OPERATIONS,
    performed: ['yes', 'unknown'],
  };
  const groups = new Map<string, Finding>();
  const counts = { signatures: 0, withFindings: 0, certificates: 0, linted: 0 };
  let coverage: Coverage | undefined;
  const judge = async (entry: Entry): Promise<void> => {
    const remarks = againstPolicy(entry, standards.policy);
    if (entry.operation === 'sign-certificate') {
      const der = standards.files.get(entry.input?.sha256 ?? '');
      counts.certificates++;
      if (der !== undefined) counts.linted++;
      for (const { about, lint } of standards.linters)
        for (const what of new Set(der === undefined ? [NO_FILE] : await lint(der)))
          remarks.push({ by: about.name, what });
    }
    counts.signatures++;
    if (!remarks.every(isUnchecked)) counts.withFindings++;
    for (const remark of remarks) addToGroup(groups, remark, entry, standards.now);
  };
  for await (const { entries, logSize, prunedBefore, scoped, otherOrigins } of allPages(log, filter, {
    oldestFirst: true,
  })) {
    coverage ??= { logSize, prunedBefore, scoped, ...(otherOrigins && { otherOrigins }) };
    // Each lint starts a process, so run at most one per CPU.
    const waiting = entries.values();
    await Promise.all(
      Array.from({ length: availableParallelism() }, async () => {
        for (const { entry } of waiting) await judge(entry);
      }),
    );
  }
  for (const { entries, serials } of groups.values()) {
    entries.sort((a, b) => a - b);
    serials.sort();
  }
  const all = [...groups.values()].sort((a, b) => b.unexpired - a.unexpired || a.entries[0]! - b.entries[0]!);
  return {
    ...coverage!,
    ...counts,
    findings: all.filter((one) => !isUnchecked(one)),
    unchecked: all.filter(isUnchecked),
  };
}

function isUnchecked({ what }: Remark): boolean {
  return what === UNRECORDED || what === NO_FILE;
}

function againstPolicy(entry: Entry, policy: PolicySet): Remark[] {
  // Clear `repeats` so that retries are checked too: a retry's entry may be the only one with the signature.
  const recorded = readRecordedEntry({ ...entry, repeats: undefined });
  if (recorded.kind !== 'request') return [{ by: 'rules', what: UNRECORDED }];
  const { query, isAsked, isIncomplete } = recorded.request;
  const typed = query.decisionInputs?.typed;
  const { effect, alternatives } = policy.decide(query);
  const remarks: Remark[] = [];
  if (unjudgedRules(policy, recorded.request).length > 0) {
    remarks.push({ by: 'rules', what: UNRECORDED });
  } else if (effect === 'deny') {
    const mightHold =
      isIncomplete && policy.usableOperations(query.spiffeId, query.key).includes(query.operation);
    const what = mightHold ? UNRECORDED : explainDenial(explainRecorded(policy, recorded.request));
    remarks.push({ by: 'rules', what });
  } else if (!isAsked && alternatives?.every(({ quorum }) => quorum !== undefined)) {
    remarks.push({ by: 'rules', what: 'it would need approvals, and had none' });
  }
  if (query.operation !== 'sign-certificate') return remarks;
  const gaps =
    typed === undefined
      ? [UNRECORDED]
      : profileViolations(policy.certificateProfile(String(typed.facts['profile'])), typed.facts);
  return [...remarks, ...[...new Set(gaps)].map((what) => ({ by: 'profile', what }))];
}

function addToGroup(groups: Map<string, Finding>, remark: Remark, entry: Entry, now: number): void {
  const origin = originOf(entry);
  const kind = {
    ...remark,
    ...(origin && { origin }),
    workload: entry.subject,
    key: entry.key ?? '',
    operation: entry.operation,
  };
  const id = JSON.stringify(kind);
  const group = groups.get(id) ?? { ...kind, entries: [], unexpired: 0, serials: [] };
  groups.set(id, group);
  group.entries.push(entry.leaf);
  // A signature without an expiry, such as a DSSE envelope, gives NaN here and counts as unexpired.
  if (Number(entry.inputs?.['expires']) <= now) return;
  group.unexpired++;
  const { serial } = (entry.detail?.['certificate'] ?? {}) as { readonly serial?: string };
  if (serial !== undefined) group.serials.push(serial);
}
