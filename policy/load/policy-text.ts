/** A policy file as people wrote it, beside what was loaded of it. */

import { composePolicy } from '../tenants/compose.ts';
import { type LoadedPolicy, loadComposed, MAX_POLICY_BYTES, type PolicyOptions } from './load.ts';

/** The values of a policy file, as people wrote them. */
export type PolicyDocument = Readonly<Record<string, unknown>>;

/** A policy file as it was written, beside what was loaded of it. */
export interface PolicyText {
  readonly loaded: LoadedPolicy;
  /** Its values; empty when it could not be read. */
  readonly document: PolicyDocument;
}

/** Never throws for anything the bytes hold: `loaded.issues` has what is wrong. */
export function readPolicyText(bytes: Uint8Array, options: PolicyOptions = {}): PolicyText {
  const composed = composePolicy(bytes, options, MAX_POLICY_BYTES);
  return { loaded: loadComposed(composed, options), document: composed.ok ? composed.written : {} };
}

export function isMap(value: unknown): value is PolicyDocument {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}
