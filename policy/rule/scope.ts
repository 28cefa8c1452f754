/** Decides which audit entries an auditor may see. */

import type { MethodDecision } from '../decision.ts';
import { isKeyName } from '../names/key-name.ts';
import { parseSpiffeId, type SpiffeId, SpiffeIdError } from '../names/spiffe-id.ts';
import { matchesPattern, parseKeyPattern, parseSpiffeIdPattern, spiffeIdSegments } from './pattern.ts';

interface ScopedSubject {
  /** The caller's SPIFFE ID. Other values, such as `lastmile`, never match a scope on workloads or trust domains. */
  readonly subject: string;
  readonly key?: string | undefined;
}

/** Every term must match, and a term fails if the entry lacks its field. Without a scope, all entries match. */
export function compileScope(scope: MethodDecision['scope']): (entry: ScopedSubject) => boolean {
  if (scope === undefined) return () => true;
  const { trustDomains } = scope;
  const workloads = scope.workloads?.map(parseSpiffeIdPattern);
  const keys = scope.keys?.map(parseKeyPattern);
  return ({ subject, key }) => {
    if (trustDomains !== undefined || workloads !== undefined) {
      const id = spiffeIdOrUndefined(subject);
      if (id === undefined) return false;
      if (trustDomains !== undefined && !trustDomains.includes(id.trustDomain)) return false;
      const segments = spiffeIdSegments(id);
      if (workloads !== undefined && !workloads.some((pattern) => matchesPattern(pattern, segments)))
        return false;
    }
    if (keys !== undefined) {
      if (key === undefined || !isKeyName(key)) return false;
      const segments = key.split('/');
      if (!keys.some((pattern) => matchesPattern(pattern, segments))) return false;
    }
    return true;
  };
}

export function spiffeIdOrUndefined(text: string): SpiffeId | undefined {
  try {
    return parseSpiffeId(text);
  } catch (error) {
    if (error instanceof SpiffeIdError) return undefined;
    throw error;
  }
}
