/**
 * Whether keys can be used now: the one judgement behind `status` and its exit code, the health check, the metrics, and what a
 * supervisor of the process or the container is told.
 */

import type { TokenAdapter } from '../../../hsm-adapters/adapter.ts';

export const ENDING = 'the broker is ending';

interface ServingSources {
  readonly isClosing: boolean;
  /** Undefined while entries can be written. */
  readonly auditFailure: string | undefined;
  /** Mandatory sinks that are too far behind, in words. */
  readonly overdueSinks?: readonly string[];
  /** In a cluster: that its view is older than the grace, in words. */
  readonly staleView?: string | undefined;
  readonly tokens: readonly Pick<TokenAdapter, 'name' | 'state'>[];
  readonly isTokenFrozen: (name: string) => boolean;
}

/** Why no key is used, in words for an operator; empty while the broker serves. */
export function obstaclesToServing(sources: ServingSources): readonly string[] {
  const { isClosing, auditFailure, tokens, isTokenFrozen } = sources;
  const found: string[] = [];
  if (isClosing) found.push(ENDING);
  if (auditFailure !== undefined) found.push(`the log cannot be written: ${auditFailure}`);
  found.push(...(sources.overdueSinks ?? []));
  if (sources.staleView !== undefined) found.push(sources.staleView);
  const states = tokens.map(({ name, state }) => {
    const isServing = state === 'ready' || state === 'degraded';
    return { name, isServing: isServing && !isTokenFrozen(name), state: isServing ? 'frozen' : state };
  });
  if (!states.some(({ isServing }) => isServing))
    found.push(`no token serves: ${states.map(({ name, state }) => `${name} is ${state}`).join(', ')}`);
  return found;
}
