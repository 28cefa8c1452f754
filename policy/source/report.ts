/** Collects errors and warnings, with their source positions, while a policy loads. */

import type { YamlPath, YamlSource } from './source.ts';
import { nearestName, type SourceIssue } from './source-issue.ts';

export const MAX_ISSUES = 50;

export type SourceLocator = Pick<YamlSource, 'issue' | 'issueWithin'>;

export class Report {
  readonly issues: SourceIssue[] = [];
  readonly warnings: SourceIssue[] = [];
  /** Errors that were tolerated because the policy is already active. */
  readonly tolerated: SourceIssue[] = [];
  omittedWarnings = 0;
  readonly #warningsByField = new Map<string, number>();
  readonly #source: SourceLocator;
  readonly #isActive: boolean;

  constructor(source: SourceLocator, isActive: boolean) {
    this.#source = source;
    this.#isActive = isActive;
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

  /** Like `refuseWithin`, for errors that a stored policy may have. They are tolerated in an active policy. */
  refuseUnlessActive(path: YamlPath, offset: number, message: string): void {
    const found = this.#isActive ? this.tolerated : this.issues;
    if (found.length < MAX_ISSUES) found.push(this.#source.issueWithin(path, offset, message));
  }

  /**
   * Reports a finding: an error that a stored policy may have, so it is tolerated in an active policy.
   * @param id names the kind of finding and the ids that it concerns, and has no position, so that edits elsewhere keep it
   */
  refuseIfNew(id: readonly string[], path: YamlPath, message: string): void {
    const found = this.#isActive ? this.tolerated : this.issues;
    if (id.length > 0 && found.length < MAX_ISSUES) found.push(this.#source.issue(path, message));
  }

  /** Each field has its own maximum, so that many unknown workloads cannot hide a warning about a quorum. */
  warn(path: YamlPath, message: string): void {
    const field = `${path[0]} ${path[2]}`;
    const earlier = this.#warningsByField.get(field) ?? 0;
    this.#warningsByField.set(field, earlier + 1);
    if (earlier < MAX_ISSUES) this.warnings.push(this.#source.issue(path, message));
    else this.omittedWarnings++;
  }
}
