/** Loads a policy file for commands that evaluate it without a broker. */

import { compileLoadedPolicy } from '../../../policy/decide/compile.ts';
import type { PolicySet } from '../../../policy/decision.ts';
import { type LoadedPolicy, MAX_POLICY_BYTES } from '../../../policy/load/load.ts';
import { type Finding, issuesOf } from '../../../policy/source/finding.ts';
import {
  formatSourceIssue,
  messageWithHints,
  type SourceIssue,
} from '../../../policy/source/source-issue.ts';
import { lastmile } from '../../base/command-hint.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { loadedPolicy } from '../../evidence/shared/loaded-policy.ts';
import type { CliContext } from '../shared/context.ts';
import { readFileBytes } from './files.ts';

/** @throws CliError listing every error in the policy */
export async function policyOf(context: CliContext, file: string): Promise<PolicySet> {
  const { loaded, hash } = await readPolicyToJudge(context, file);
  return compileLoadedPolicy(loaded, hash);
}

/** The file may be, or have been, an active policy, so its findings only warn. @throws CliError listing every error */
export async function readPolicyToJudge(
  context: CliContext,
  file: string,
  administrators?: readonly string[],
): Promise<ReturnType<typeof loadedPolicy>> {
  const bytes = await readFileBytes(context, file, MAX_POLICY_BYTES);
  const read = loadedPolicy(bytes, { file, administrators, isInForce: true });
  warnOfFindings(context, file, read.loaded.tolerated);
  return read;
}

export function warnOfFindings(context: CliContext, file: string, tolerated: readonly Finding[]): void {
  const findings = issuesOf(tolerated);
  const [first] = findings;
  if (first === undefined) return;
  const more = `; ${lastmile`policy check ${file}`} prints all ${findings.length}`;
  context.warn?.(
    `a broker accepts this error only if its active policy has it: ${formatSourceIssue(first)}${findings.length > 1 ? more : ''}`,
  );
}

/** For a policy that a command has drafted. @throws CliError listing every error in it */
export function requireValidEdit({ issues }: LoadedPolicy): void {
  if (issues.length > 0) throw new CliError(EXIT.failed, refusedEditText('the policy', issues));
}

/** Omits lines and indexes, which are those of a draft that the user never sees. */
export function refusedEditText(what: string, issues: readonly SourceIssue[]): string {
  const lines = issues.map((issue) => `${issue.path.replace(/\[\d+\]/g, '')}: ${messageWithHints(issue)}`);
  return [`this change would make ${what} invalid, so nothing was changed:`, ...new Set(lines)].join('\n');
}
