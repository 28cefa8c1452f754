/** Defines findings: errors that an older release accepted, and that therefore refuse only a change that adds them. */

import type { YamlPath, YamlSource } from './source.ts';
import type { SourceIssue } from './source-issue.ts';

export interface Finding {
  /** The kind, then the ids of the rules and whatever else tells it from another. It has no position. */
  readonly id: readonly string[];
  readonly issue: SourceIssue;
}

/** Identifies a finding in one value by its entry's id, its field and the value, so that the entry may move. */
export function valueFindingId(kind: string, source: Pick<YamlSource, 'valueAt'>, path: YamlPath): string[] {
  const entry = source.valueAt([...path.slice(0, 2), 'id']);
  const fields = path.filter((step) => typeof step === 'string');
  return [
    kind,
    typeof entry === 'string' ? entry : '',
    `.${fields.join('.')}`,
    JSON.stringify(source.valueAt(path)),
  ];
}

/** Puts the near misses at the places of errors before those errors, which they usually explain. */
export function withLikelyCauses(
  issues: readonly SourceIssue[],
  nearMisses: readonly Finding[],
): SourceIssue[] {
  const lines = new Set(issues.map(({ file, line }) => `${file}:${line}`));
  const causes = nearMisses
    .map(({ issue }) => issue)
    .filter(({ file, line }) => lines.has(`${file}:${line}`));
  return [...causes, ...issues];
}

/** One edit can end many findings, which then have the same place and message. Keeps the first of each. */
export function distinctFindings(findings: readonly Finding[]): Finding[] {
  const seen = new Set<string>();
  return findings.filter(({ issue: { file, line, column, message } }) => {
    const key = `${file}:${line}:${column}:${message}`;
    const isFirst = !seen.has(key);
    seen.add(key);
    return isFirst;
  });
}

export function issuesOf(findings: readonly Finding[]): SourceIssue[] {
  return distinctFindings(findings).map(({ issue }) => issue);
}
