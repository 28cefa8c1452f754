/** Loads a policy together with its document as written, for comparing policies. */

import { type ComposedPolicy, composePolicy } from '../tenants/compose.ts';
import { type LoadedPolicy, loadComposed, MAX_POLICY_BYTES, type PolicyOptions } from './load.ts';

/** The parsed YAML of a policy, without defaults. */
export type PolicyDocument = Readonly<Record<string, unknown>>;

export interface PolicyText {
  readonly loaded: LoadedPolicy;
  /** Empty if the file could not be parsed. */
  readonly document: PolicyDocument;
}

/** Never throws for bad input; errors are in `loaded.issues`. */
export function readPolicyText(bytes: Uint8Array, options: PolicyOptions = {}): PolicyText {
  return policyTextOf(composePolicy(bytes, options, MAX_POLICY_BYTES), options);
}

/** For a caller that also needs the positions in `composed`. */
export function policyTextOf(composed: ComposedPolicy, options: PolicyOptions): PolicyText {
  return { loaded: loadComposed(composed, options), document: composed.ok ? composed.written : {} };
}

export function isMap(value: unknown): value is PolicyDocument {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}
