/** What is found wrong, and what is probably not meant, while a policy is read; each where it stands. */

import type { YamlPath, YamlSource } from './source.ts';
import type { SourceIssue } from './source-issue.ts';

const MAX_ISSUES = 50;

/** Where the values of a document stand: in one file, or in several. */
export type Places = Pick<YamlSource, 'issue' | 'issueWithin'>;

export class Report {
  readonly issues: SourceIssue[] = [];
  readonly warnings: SourceIssue[] = [];
  /** What would be refused in a policy that is not in force yet. */
  readonly tolerated: SourceIssue[] = [];
  readonly #source: Places;
  readonly #isInForce: boolean;

  constructor(source: Places, isInForce: boolean) {
    this.#source = source;
    this.#isInForce = isInForce;
  }

  refuse(path: YamlPath, message: string, expected?: string): void {
    if (this.issues.length < MAX_ISSUES) this.issues.push(this.#source.issue(path, message, { expected }));
  }

  /** At a name and not at its value. */
  refuseName(path: YamlPath, message: string): void {
    if (this.issues.length < MAX_ISSUES) this.issues.push(this.#source.issue(path, message, { at: 'key' }));
  }

  /** Inside a text, `offset` code units from its start. */
  refuseWithin(path: YamlPath, offset: number, message: string): void {
    if (this.issues.length < MAX_ISSUES) this.issues.push(this.#source.issueWithin(path, offset, message));
  }

  /** Like `refuseWithin`, for what older versions took. */
  refuseNew(path: YamlPath, offset: number, message: string): void {
    const found = this.#isInForce ? this.tolerated : this.issues;
    if (found.length < MAX_ISSUES) found.push(this.#source.issueWithin(path, offset, message));
  }

  warn(path: YamlPath, message: string): void {
    if (this.warnings.length < MAX_ISSUES) this.warnings.push(this.#source.issue(path, message));
  }
}
