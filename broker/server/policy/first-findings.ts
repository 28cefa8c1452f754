/** Bounds the findings that a broker keeps and shows. They are compared before that, all of them. */

import type { LoadedPolicy } from '../../../policy/load/load.ts';
import { distinctFindings } from '../../../policy/source/finding.ts';
import type { SourceIssue } from '../../../policy/source/source-issue.ts';
import { ENDED_DRY_RUN } from '../../../policy/terms/dry-run.ts';

export const MAX_SHOWN_FINDINGS = 200;

export interface WithFirstFindings {
  readonly loaded: LoadedPolicy;
  /** How many findings `loaded.tolerated` leaves out. */
  readonly omittedFindings?: number;
}

export interface ToleratedFindings {
  readonly first: readonly SourceIssue[];
  readonly count: number;
}

/** Each file has its own maximum, so that the platform's findings cannot hide a tenant's from that tenant. */
export function withFirstFindings(loaded: LoadedPolicy): WithFirstFindings {
  const distinct = distinctFindings(loaded.tolerated);
  const byFile = Map.groupBy(distinct, ({ issue }) => issue.file);
  const tolerated = [...byFile.values()].flatMap((own) => own.slice(0, MAX_SHOWN_FINDINGS));
  return { loaded: { ...loaded, tolerated }, omittedFindings: distinct.length - tolerated.length };
}

/** Leaves out a dry run that has ended, which has its own alarm. */
export function toleratedBy({ loaded, omittedFindings = 0 }: WithFirstFindings): ToleratedFindings {
  const findings = loaded.tolerated.filter(({ id }) => id[0] !== ENDED_DRY_RUN);
  const first = findings.slice(0, MAX_SHOWN_FINDINGS).map(({ issue }) => issue);
  return { first, count: findings.length + omittedFindings };
}

export function outdatedMessage(count: number): string {
  return `${count} ${count === 1 ? 'error' : 'errors'} that an older release accepted`;
}
