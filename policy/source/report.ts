/** Collects errors and warnings, with their source positions, while a policy loads. */

import { type Finding, valueFindingId } from './finding.ts';
import type { YamlPath, YamlSource } from './source.ts';
import { nearestName, type SourceIssue } from './source-issue.ts';

export const MAX_ISSUES = 50;

export type SourceLocator = Pick<YamlSource, 'issue' | 'issueWithin' | 'valueAt'>;

export class Report {
  readonly issues: SourceIssue[] = [];
  readonly warnings: SourceIssue[] = [];
  /** Has no maximum, because a finding that is left out could be a new one. */
  readonly findings: Finding[] = [];
  /** True if the policy is or was active. */
  readonly isActive: boolean;
  omittedWarnings = 0;
  readonly #warningsByField = new Map<string, number>();
  readonly #source: SourceLocator;

  constructor(source: SourceLocator, isActive: boolean) {
    this.#source = source;
    this.isActive = isActive;
  }

  refuse(path: YamlPath, message: string, expected?: string): void {
    if (this.issues.length < MAX_ISSUES) this.issues.push(this.#source.issue(path, message, { expected }));
  }

  /** Reports a reference to a name that is not defined, with the known name that was probably meant. */
  refuseUnknown(path: YamlPath, message: string, name: string, known: readonly string[]): void {
    if (this.issues.length >= MAX_ISSUES) return;
    this.issues.push(this.#source.issue(path, message, { nearest: nearestName(name, known) }));
  }

  /** Reports an error at a mapping key instead of its value. */
  refuseAtKey(path: YamlPath, message: string): void {
    if (this.issues.length < MAX_ISSUES) this.issues.push(this.#source.issue(path, message, { at: 'key' }));
  }

  /** Reports an error inside a string, `offset` code units from its start. */
  refuseWithin(path: YamlPath, offset: number, message: string): void {
    if (this.issues.length < MAX_ISSUES) this.issues.push(this.#source.issueWithin(path, offset, message));
  }

  /**
   * Reports a finding. It refuses a change unless the active policy has it too, and never stops later checks.
   * @param id the kind, then the ids of its one or two rules, then whatever else tells it from another finding; no positions
   * @param message includes the edit, because an alarm prints it
   */
  refuseIfNew(id: readonly string[], path: YamlPath, message: string): void {
    this.findings.push({ id, issue: this.#source.issue(path, message) });
  }

  /** Reports a finding inside a string, `offset` code units from its start. Any edit of the string makes it new. */
  refuseWithinIfNew(path: YamlPath, offset: number, message: string): void {
    const id = valueFindingId('within', this.#source, path);
    this.findings.push({ id, issue: this.#source.issueWithin(path, offset, message) });
  }

  /**
   * Only for a mistake that can neither allow more than its author meant nor stop a rotation. Any other is a finding.
   * Each field has its own maximum, so that many unknown workloads cannot hide a warning about a key.
   */
  warn(path: YamlPath, message: string): void {
    const field = `${path[0]} ${path[2]}`;
    const earlier = this.#warningsByField.get(field) ?? 0;
    this.#warningsByField.set(field, earlier + 1);
    if (earlier < MAX_ISSUES) this.warnings.push(this.#source.issue(path, message));
    else this.omittedWarnings++;
  }
}
