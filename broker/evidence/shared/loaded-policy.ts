/** Loads and validates a policy's bytes, without a broker. */

import { createHash } from 'node:crypto';
import { type LoadedPolicy, loadPolicy, type PolicyOptions } from '../../../policy/load/load.ts';
import { PolicyError } from '../../../policy/source/source-issue.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';

/** Validates a policy without compiling it. @throws CliError listing every error */
export function loadedPolicy(
  bytes: Uint8Array,
  options: PolicyOptions,
): { readonly loaded: LoadedPolicy; readonly hash: string } {
  const loaded = loadPolicy(bytes, options);
  requireValid(loaded);
  return { loaded, hash: `sha256:${createHash('sha256').update(bytes).digest('hex')}` };
}

/** @throws CliError listing every error in the policy */
export function requireValid({ issues }: LoadedPolicy): void {
  if (issues.length === 0) return;
  const cause = new PolicyError(issues);
  throw new CliError(EXIT.failed, `the policy is invalid:\n${cause.message}`, { cause });
}
